/**
 * Command-line parsing for campaigns. A misspelled option must fail instead of starting a different
 * campaign than intended.
 */
import { parseArgs } from "node:util";

/** Option names by type: integers, positive amounts, strings and switches. */
interface OptionNames {
  readonly numbers?: readonly string[];
  readonly amounts?: readonly string[];
  readonly texts?: readonly string[];
  readonly switches?: readonly string[];
}

/** The parsed options, by name. */
export type CampaignOptions<Names extends OptionNames> =
  & { readonly [name in NonNullable<Names["numbers"]>[number]]?: number }
  & { readonly [name in NonNullable<Names["amounts"]>[number]]?: number }
  & { readonly [name in NonNullable<Names["texts"]>[number]]?: string }
  & { readonly [name in NonNullable<Names["switches"]>[number]]?: boolean };

/**
 * Parses options such as `--seeds 20 --trace`. Exits after `--help`, and with status 2 for an
 * unknown option or an invalid value.
 */
export function readCampaignOptions<const Names extends OptionNames>(
  args: readonly string[],
  names: Names,
): CampaignOptions<Names> {
  const { numbers = [], amounts = [], texts = [], switches = [] } = names;
  const words = [
    ...[...numbers, ...amounts].map((name) => `--${name} N`),
    ...texts.map((name) => `--${name} TEXT`),
    ...switches.map((name) => `--${name}`),
  ];
  const usage = `Options: ${words.join(", ")}\n`;
  try {
    const told = parse(args.filter((word) => word !== "--"), names);
    if (told["help"] === undefined) return told as CampaignOptions<Names>;
  } catch (error) {
    if (!(error instanceof TypeError || error instanceof RangeError)) throw error;
    Deno.stderr.writeSync(new TextEncoder().encode(`${error.message}\n${usage}`));
    Deno.exit(2);
  }
  Deno.stdout.writeSync(new TextEncoder().encode(usage));
  Deno.exit(0);
}

function parse(
  args: string[],
  { numbers = [], amounts = [], texts = [], switches = [] }: OptionNames,
): Readonly<Record<string, unknown>> {
  const { values } = parseArgs({
    args,
    options: Object.fromEntries([
      ...[...numbers, ...amounts, ...texts].map((name) => [name, { type: "string" as const }]),
      ...[...switches, "help"].map((name) => [name, { type: "boolean" as const }]),
    ]),
  });
  return Object.fromEntries(
    Object.entries(values).map(([name, value]) => {
      if (!numbers.includes(name) && !amounts.includes(name)) return [name, value];
      const number = value === "" ? NaN : Number(value);
      if (amounts.includes(name) ? number > 0 : Number.isSafeInteger(number)) return [name, number];
      const wanted = amounts.includes(name) ? "number above 0" : "whole number";
      throw new RangeError(`--${name} wants a ${wanted}`);
    }),
  );
}
