/**
 * The module with which the launcher starts Deno and every Worker. It hands their bundle straight to V8.
 * If Deno loaded a bundle, it would first parse and transpile it, which takes several times as long as
 * the rest of the start.
 */
import { SourceTextModule, SyntheticModule } from "node:vm";

const isWorker = "WorkerGlobalScope" in globalThis;
const entry = isWorker
  ? `${self.name.replace("dust-", "")}_worker`
  : Deno.args[0] === "shell"
  ? "shell_main"
  : "main";

// Deno drops a message that has no listener.
const earlyMessages = [];
if (isWorker) self.onmessage = (event) => earlyMessages.push(event);

const [, descriptor] = new RegExp(`\\b${entry}\\.ts=(\\d+)`).exec(Deno.env.get("LAUNCHER_FILES"));
const program = new SourceTextModule(Deno.readTextFileSync(`/proc/self/fd/${descriptor}`), {
  identifier: "dust",
  initializeImportMeta: (meta) => Object.assign(meta, { url: import.meta.url, main: true }),
  importModuleDynamically: (specifier) => import(specifier),
});

// The bundle imports only `node:` modules.
await program.link(async (specifier) => {
  const exports = await import(specifier);
  return new SyntheticModule(Object.keys(exports), function () {
    for (const [name, value] of Object.entries(exports)) this.setExport(name, value);
  });
});
await program.evaluate();
for (const event of earlyMessages.splice(0)) self.dispatchEvent(event);
