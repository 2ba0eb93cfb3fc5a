/**
 * `dust cert DIR NAME...`: creates a CA and the certificates of nodes, or renews them. A
 * certificate that exists is replaced only with `--renew`, and a key never, so the same command can
 * be run again after an interruption or with one more name.
 */
import { X509Certificate } from "node:crypto";
import { FatalError } from "../../base/errors/errors.ts";
import { shellWord } from "../../base/messages/shell_word.ts";
import { CERTIFICATE_FILES } from "../../config/certificate_folder.ts";
import { countFlag, switchFlag } from "../../config/flag.ts";
import { formatFlags } from "../../config/flag_help.ts";
import { parseFlags } from "../../config/flag_parser.ts";
import { print } from "../print.ts";
import { attempt, exists, lockFolder, runSetup } from "../setup_command.ts";
import {
  type Authority,
  CA_KEY_FILE,
  createNode,
  listNodes,
  type NodeFiles,
  readAuthority,
  readNode,
  writeAuthority,
  writeCertificates,
} from "./cert_folder.ts";
import { folderNameOf, isSibling, type Names, parseNames } from "./host_names.ts";
import { createKey, Signer } from "./signer.ts";
import { type CertifiedNode, startCommands } from "./start_commands.ts";

const DAY_MS = 86_400_000;
const CA_DAYS = 3650;

const FLAGS = {
  "days": countFlag({
    group: "Certificates",
    // Apple's systems reject a server certificate that is valid for more than 825 days.
    initial: 730,
    min: 1,
    max: CA_DAYS,
    description: "Number of days for which a node's certificate is valid",
  }),
  "renew": switchFlag({
    group: "Certificates",
    description: "Replace the certificates of the given nodes, or of all nodes in DIR. They keep " +
      "their keys and names, and gain any new names",
  }),
} as const;

const USAGE = "Usage: dust cert [flags] DIR NAME...";

interface Request {
  readonly directory: string;
  readonly nodes: readonly CertifiedNode[];
  readonly days: number;
  readonly renew: boolean;
}

/** A node with all its names, and its files if it has any. */
interface PlannedNode extends CertifiedNode {
  readonly old: NodeFiles | undefined;
}

/** Runs the command. @returns the exit status. */
export async function cert(argv: readonly string[]): Promise<number> {
  const parsed = parseFlags(FLAGS, { argv });
  if (parsed.kind === "help") return print(Deno.stdout, help());
  if (parsed.kind === "wrong") return print(Deno.stderr, `${parsed.message}\n${USAGE}\n`, 64);
  const [path = "", ...operands] = parsed.operands;
  if (path === "" || (operands.length === 0 && !parsed.values.renew)) {
    const text = "Give a folder and the host name or IP address of each node";
    return print(Deno.stderr, `${text}\n${USAGE}\n`, 64);
  }
  return await runSetup(async () => {
    const directory = path.replace(/(?<=.)\/+$/, "");
    const nodes = operands.map(parseNames).map((names) => ({
      names,
      folder: `${directory}/${folderNameOf(names)}`,
    }));
    if (isSibling(path, nodes[0]?.names[0]) && !exists(path)) {
      throw new FatalError(
        1,
        `The folder comes first, but ${path} looks like a node; for a folder of that name: ./${path}`,
      );
    }
    const twice = nodes.find(({ folder }, at) => nodes.findIndex((n) => n.folder === folder) < at);
    if (twice !== undefined) {
      throw new FatalError(1, `Two nodes have the first name ${twice.names[0]}; give it once`);
    }
    if (!parsed.values.renew) {
      attempt(`create ${directory}`, () => Deno.mkdirSync(directory, { recursive: true }));
    }
    using _lock = await lockFolder(directory);
    await certify({ directory, nodes, ...parsed.values });
  });
}

async function certify(request: Request): Promise<void> {
  const { directory, days, renew } = request;
  const found = readAuthority(directory);
  // Whatever can be refused is refused before the first certificate is written.
  const present = listNodes(directory).map((folder) => ({ folder, ...readNode(folder) }));
  const nodes = (request.nodes.length > 0 ? request.nodes : present)
    .map((node) => plan(node, request, found));
  if (nodes.length === 0) throw new FatalError(1, `Cannot renew: ${directory} has no certificates`);
  using signer = new Signer();
  const authority = found ?? await createAuthority(directory, signer);
  const caPath = `${directory}/${CERTIFICATE_FILES.ca}`;
  const caEnd = endOf(authority.certificate);
  if (caEnd.getTime() < Date.now()) {
    const reason = `it expired on ${dayOf(caEnd)}; use an empty folder for a new CA`;
    throw new FatalError(1, `Cannot sign with the CA ${caPath}: ${reason}`);
  }
  const lines = [`${found ? "Using" : "Created"} the CA ${caPath}, valid until ${dayOf(caEnd)}`];
  const notAfter = daysFromNow(days) < caEnd ? daysFromNow(days) : caEnd;
  for (const node of nodes) lines.push(await issue(node, { signer, authority, notAfter, renew }));
  const others = present.filter(({ folder }) => !nodes.some((node) => node.folder === folder));
  lines.push("", renew ? RENEWED : nextSteps(directory, startCommands(nodes, others)));
  print(Deno.stdout, lines.join("\n"));
}

/** @throws {FatalError} (1) if the node's certificate exists, is not as requested, and must stay. */
function plan(
  node: CertifiedNode,
  { directory, renew }: Request,
  authority: Authority | undefined,
): PlannedNode {
  const { folder } = node;
  if (!exists(folder)) {
    if (!renew) return { ...node, old: undefined };
    throw new FatalError(1, `Cannot renew: ${folder} does not exist; create it without --renew`);
  }
  const old = readNode(folder);
  const added = node.names.filter((name) => !old.names.includes(name));
  const problem = added.length > 0
    ? `is not for ${added.join(", ")}`
    : endOf(old.certificate).getTime() < Date.now()
    ? "has expired"
    : isSignedBy(old, authority)
    ? undefined
    : "is from another CA";
  if (problem !== undefined && !renew) {
    const command = `dust cert --renew ${shellWord(directory)} ${shellWord(node.names.join(","))}`;
    throw new FatalError(1, `The certificate in ${folder} ${problem}; to replace it: ${command}`);
  }
  const names: Names = [...old.names, ...added];
  return { folder, names, old };
}

async function createAuthority(directory: string, signer: Signer): Promise<Authority> {
  const key = createKey();
  const certificate = await signer.sign({ kind: "authority", key, notAfter: daysFromNow(CA_DAYS) });
  return writeAuthority(directory, { certificate, key });
}

/** Writes the node's files, if they are new or renewed. @returns a line for the report. */
async function issue(
  { folder, names, old }: PlannedNode,
  { signer, authority, notAfter, renew }: {
    readonly signer: Signer;
    readonly authority: Authority;
    readonly notAfter: Date;
    readonly renew: boolean;
  },
): Promise<string> {
  const report = (verb: string, certificate: string): string =>
    `${verb} ${folder} for ${names.join(", ")}, valid until ${dayOf(endOf(certificate))}`;
  if (old !== undefined && !renew) return report("Kept", old.certificate);
  const key = old?.key ?? createKey();
  const certificate = await signer.sign({ kind: "node", authority, names, key, notAfter });
  if (old === undefined) createNode(folder, { certificate, key }, authority.trusted);
  else writeCertificates(folder, certificate, authority.trusted);
  return report(old === undefined ? "Created" : "Renewed", certificate);
}

function isSignedBy({ certificate }: NodeFiles, authority: Authority | undefined): boolean {
  return authority !== undefined &&
    new X509Certificate(certificate).verify(new X509Certificate(authority.certificate).publicKey);
}

function daysFromNow(days: number): Date {
  return new Date(Date.now() + days * DAY_MS);
}

function endOf(certificate: string): Date {
  return new Date(new X509Certificate(certificate).validTo);
}

function dayOf(date: Date): string {
  return date.toISOString().slice(0, "YYYY-MM-DD".length);
}

const RENEWED = "Copy each folder to its node again. A running node loads it within ten seconds.\n";

function nextSteps(directory: string, commands: readonly string[]): string {
  return `Keep ${directory}/${CA_KEY_FILE} secret: no node needs it. Clients need ${directory}/${CERTIFICATE_FILES.ca}.
If you have no users yet, create one: dust user users.json admin --perms all
Copy users.json and the node's folder to each machine, and start the node there:

${commands.map((command) => `  ${command}\n`).join("")}`;
}

function help(): string {
  return `${USAGE}

Creates a certificate authority (CA) in DIR, or uses the one there, and a folder DIR/NAME for each
node. A node that is started with --cert-dir DIR/NAME uses it for HTTPS and for mutual TLS with the
other nodes. A new CA is valid for ten years.

NAME is the host name or IP address under which clients and other nodes reach the node. Join several
names of one node with commas, as in a.example,10.0.0.1; the first one names the folder. A wildcard
such as '*.db.example' covers one level of names, and its folder is DIR/_.db.example.

To add a node, run the command again with its name. Only --renew replaces a certificate.

Exit status: 0 done, 1 failed, 64 usage error.

${formatFlags(FLAGS)}`;
}
