/**
 * Gives a command from source another home directory. With HOME alone, Deno would find its cache
 * empty, and download and transpile everything before the command prints its first byte.
 */
import { existsSync } from "node:fs";

let cache: string | undefined;

/** The folder in which the running Deno keeps modules and packages. */
export function denoCache(): string {
  const info = new Deno.Command(Deno.execPath(), { args: ["info", "--json"] });
  return cache ??= String(JSON.parse(new TextDecoder().decode(info.outputSync().stdout)).denoDir);
}

/** The environment variables that make an existing folder the home directory. */
export function homeVariables(folder: string): Record<string, string> {
  // Deno finds its cached packages by the registry that this file names.
  const [own, link] = [`${Deno.env.get("HOME")}/.npmrc`, `${folder}/.npmrc`];
  if (existsSync(own) && !existsSync(link)) Deno.symlinkSync(own, link);
  return { HOME: folder, DENO_DIR: denoCache() };
}
