/** Runs the proxy configurations of docs/ with Debian's packages, on other ports and paths. */
import { readPage } from "../lint/readme_examples.ts";
import { freePort } from "./process.ts";
import { findMissingProgram } from "./toolchains.ts";

export type ProxyName = "haproxy" | "nginx";

export function missingProxy(name: ProxyName): string | undefined {
  return findMissingProgram(`/usr/sbin/${name} -v`);
}

/** @param nodes `host:port` of the three nodes. `ca` is a file, or undefined for nodes without TLS. */
export function startProxy(name: ProxyName, { folder, nodes, ca, port = freePort(), program }: {
  /** Defaults to the installed one. */
  program?: string | undefined;
  folder: string;
  nodes: readonly string[];
  ca?: string;
  port?: number;
}) {
  const ports = [port, freePort(), freePort(), freePort()];
  const nodeOf = (letter: string) => String(nodes["abc".indexOf(letter)]);
  let text = readPage(name === "nginx" ? "docs/nginx.conf" : "docs/haproxy.cfg")
    .replace(/\b40(?:0(0)|1([123]))\b/g, (_, main, check) => `${ports[main ?? check]}`)
    .replace(/\b([abc])\.example:4001/g, (_, letter) => nodeOf(letter))
    .replace(/^ *(?:user|group) haproxy$/gm, "").replace("/dev/log", `${folder}/log`)
    .replace(/\/var\/log\/nginx|\/run(?=\/)/g, folder).replaceAll("/etc/dust/ca.pem", `${ca}`);
  if (ca === undefined) {
    text = text.replace(/^ *(?:default-server ssl|proxy_ssl).*/gm, "").replaceAll(
      "https:",
      "http:",
    );
  } else if (nodeOf("c").startsWith("localhost")) text = text.replaceAll("c.example", "localhost");
  const path = `${folder}/${name}.conf`;
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
    .map((kind) => `${kind}_temp_path ${folder}/${kind};`).join("");
  const main = `daemon off; master_process off; pid ${folder}/pid; events {}`;
  Deno.writeTextFileSync(
    path,
    name === "nginx" ? `${main} http { access_log off; ${temporary}\n${text}}` : text,
  );
  const args = name === "nginx"
    ? ["-c", path, "-e", `${folder}/error.log`]
    : ["-q", "-db", "-f", path];
  const child = new Deno.Command(program ?? `/usr/sbin/${name}`, { args }).spawn();
  return {
    url: `http://127.0.0.1:${port}`,
    pid: child.pid,
    [Symbol.asyncDispose]: () => child[Symbol.asyncDispose](),
  };
}
