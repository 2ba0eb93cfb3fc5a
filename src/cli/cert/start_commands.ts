/**
 * The commands that `dust cert` prints, which start the nodes that it made certificates for.
 */
import { shellWord } from "../../base/messages/shell_word.ts";
import { addressText } from "../../config/address.ts";
import { isWildcard, type Names } from "./host_names.ts";

export interface CertifiedNode {
  readonly folder: string;
  readonly names: Names;
}

/**
 * Returns one command for each of `nodes`. They bootstrap a cluster together, or join that of
 * `others` if there are any. The hosts behind a wildcard are unknown, so placeholders stand for them.
 */
export function startCommands(
  nodes: readonly CertifiedNode[],
  others: readonly CertifiedNode[],
): readonly string[] {
  const isShared = nodes.some(({ names }) => isWildcard(names[0]));
  const peers = (others.length > 0 ? others : nodes).map((node) => addressOf(node, 4002));
  const join = ["--join", peers.join(",") + (isShared && others.length === 0 ? ",..." : "")];
  const bootstrap = ["--bootstrap-expect", isShared ? "N" : String(nodes.length), ...join];
  const cluster = others.length > 0 ? join : nodes.length > 1 || isShared ? bootstrap : [];
  return nodes.map((node) =>
    [
      ...["dust", "--cert-dir", node.folder, "--auth", "users.json"],
      ...["--http-addr", addressOf(node, 4001), "--raft-addr", addressOf(node, 4002)],
      ...[...cluster, "dust-data"],
    ].map(shellWord).join(" ")
  );
}

function addressOf({ names: [name] }: CertifiedNode, port: number): string {
  return addressText(name.replace("*", "HOST"), port);
}
