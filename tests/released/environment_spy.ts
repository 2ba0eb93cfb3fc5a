/**
 * Preloaded into a command by interface_commands.ts: prints the name of every environment variable
 * that the command looks up, and reports each as unset if it is one of Dust's.
 */
const OWN_VARIABLE = /^(DUST|RQLITE)_/;

const variables = Deno.env.toObject();

function lookUp(name: string): string | undefined {
  if (!OWN_VARIABLE.test(name)) return variables[name];
  Deno.stdout.writeSync(new TextEncoder().encode(`\nvariable read: ${name}\n`));
  return undefined;
}

Deno.env.get = lookUp;
Deno.env.toObject = () => new Proxy(variables, { get: (_, name) => lookUp(String(name)) });
