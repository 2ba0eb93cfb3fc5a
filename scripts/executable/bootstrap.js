/**
 * The module that the launcher passes to Deno. It hands the program's bundle straight to V8. If Deno
 * loaded the bundle, it would first parse it for its imports, which takes longer than the rest of
 * the start.
 */
import { SourceTextModule, SyntheticModule } from "node:vm";

const [, descriptor] = /\bmain\.ts=(\d+)/.exec(Deno.env.get("LAUNCHER_FILES"));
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
