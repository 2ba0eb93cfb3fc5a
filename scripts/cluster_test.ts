import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { freePort } from "../tests/support/process.ts";
import { clusterText, parseClusterOptions } from "./cluster.ts";

Deno.test("parseClusterOptions() reads nodes, port, folder and the flags of the nodes", () => {
  const defaults = { nodes: 3, port: 4001, directory: undefined, flags: [] };
  deepStrictEqual(parseClusterOptions([]), defaults);
  deepStrictEqual(parseClusterOptions(["--", "data"]), { ...defaults, directory: "data" });
  deepStrictEqual(
    parseClusterOptions(["--nodes", "5", "--port", "9000", "data", "--", "--on-disk"]),
    { nodes: 5, port: 9000, directory: "data", flags: ["--on-disk"] },
  );
  for (const words of [["--nodes"], ["--nodes", "0"], ["--port", "x"], ["-x"], ["a", "b"]]) {
    strictEqual(typeof parseClusterOptions(words), "string", words.join(" "));
  }
});

Deno.test("clusterText() shows one aligned row per node", () => {
  const text = clusterText([
    { name: "1", http: "localhost:4001", state: "Leader", applied: "12" },
    { name: "2", http: "localhost:4003", state: "ended", applied: "" },
  ]);
  match(text, /^ {2}node {3}API {14}state {4}applied\n {2}1 {6}localhost:4001 {3}Leader {3}12\n/);
  match(text, /\n {2}2 {6}localhost:4003 {3}ended\n$/);
});

Deno.test("a failure while polling the status leaves no node running", async () => {
  // A server that requires a password occupies the second node's port.
  const answer = (): Response => new Response("?", { status: 401 });
  const at = { port: freePort(), hostname: "localhost", onListen: () => {} };
  await using other = Deno.serve(at, answer);
  const directory = await Deno.makeTempDir({ prefix: "dust-test-" });
  const script = fileURLToPath(new URL("./cluster.ts", import.meta.url));
  const place = ["--nodes", "2", "--port", `${other.addr.port - 2}`, directory];
  const args = ["run", "-A", "--no-check", script, ...place];
  const options = { args, stdout: "null", stderr: "piped", env: { DUST_USER: "" } } as const;
  const { code, stderr } = await new Deno.Command(Deno.execPath(), options).output();
  strictEqual(code, 1);
  match(
    new TextDecoder().decode(stderr),
    /^Error: Node 2 requires credentials; set DUST_USER=.*\n$/m,
  );
  deepStrictEqual(await killNodes(directory), []);
});

Deno.test("closing the terminal leaves no node running", async () => {
  const directory = await Deno.makeTempDir({ prefix: "dust-test-" });
  const script = fileURLToPath(new URL("./cluster.ts", import.meta.url));
  const place = ["--nodes", "1", "--port", `${freePort()}`, directory];
  const args = ["run", "-A", "--no-check", script, ...place];
  const options = { args, stdout: "piped", stderr: "null" } as const;
  const child = new Deno.Command(Deno.execPath(), options).spawn();
  for await (const piece of child.stdout.pipeThrough(new TextDecoderStream())) {
    if (piece.includes("formed a cluster")) child.kill("SIGHUP");
  }
  await child.status;
  deepStrictEqual(await killNodes(directory), []);
});

/** Kills the nodes that run in a folder, and removes it. @returns their processes. */
async function killNodes(directory: string): Promise<string[]> {
  const search = await new Deno.Command("pgrep", { args: ["-f", `${directory}/`] }).output();
  const left = new TextDecoder().decode(search.stdout).split("\n").filter((id) => id !== "");
  for (const id of left) Deno.kill(Number(id), "SIGKILL");
  await Deno.remove(directory, { recursive: true });
  return left;
}

Deno.test("a cluster does not start if its port is in use, since its nodes would join the other node", async () => {
  using other = Deno.listen({ port: freePort(), hostname: "localhost" });
  const script = fileURLToPath(new URL("./cluster.ts", import.meta.url));
  for (const port of [other.addr.port, other.addr.port - 1]) {
    const args = ["run", "-A", "--no-check", script, "--port", String(port)];
    const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args }).output();
    const text = new TextDecoder().decode(stderr);
    deepStrictEqual([code, stdout.length], [1, 0], text);
    match(text, new RegExp(`localhost:${other.addr.port} is in use`));
  }
});
