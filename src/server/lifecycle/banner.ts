/** What a node prints once it is ready. */
import { shellWord } from "../../base/messages/shell_word.ts";
import { CERTIFICATE_FILES, isFromCertificateFolder } from "../../config/certificate_folder.ts";
import type { Config } from "../../config/config.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { RunningNode } from "./node_start.ts";

/** For people. */
export function banner(config: Config, { data: { stateMachine }, cluster }: RunningNode): string {
  const { apiUrl } = cluster.parts.port.identity;
  const ca = isFromCertificateFolder(config.http.tls?.certificatePath, config)
    ? ` --cacert ${shellWord(`${config.certificateFolder}/${CERTIFICATE_FILES.ca}`)}`
    : "";
  const { usersPath, tokenKeysPath } = config.http;
  const token = tokenKeysPath === undefined ? "" : " -H 'Authorization: Bearer TOKEN'";
  const curl = `curl -s${ca}${usersPath === undefined ? token : " -u NAME:PASSWORD"}`;
  const url = apiUrl.replace(/^http:\/\//, "");
  const names = cluster.view.members.map(({ name }) => name);
  const leader = cluster.view.leader?.name ?? "not known yet";
  const members = `Node ${config.nodeId} is in a cluster of ${names.length} (${names.join(", ")})`;
  return [
    `Dust ${DUST_VERSION} is ready: ${apiUrl}, data in ${config.dataDirectory} (${config.storage.mode} mode)`,
    `Applied up to entry ${stateMachine.applied.index}.`,
    ...(names.length > 1 ? [`${members}; the leader is ${leader}.`] : []),
    usersPath === undefined && tokenKeysPath !== undefined
      ? "The console, /status and administration need --auth. Try a first query with a token:"
      : "Open that address in a browser for the console, or try a first query in a terminal:",
    "",
    `  ${curl} '${url}/db/execute' -d '["CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text)", ["INSERT INTO note(text) VALUES(?)", "hello"]]'`,
    `  ${curl} -G '${url}/db/query' --data-urlencode 'q=SELECT * FROM note'`,
    "",
    "",
  ].join("\n");
}

/** For `--log-format json`: one log line, whatever the log level. */
export function readyLine({ cluster }: RunningNode, logger: Logger): string {
  return logger.formatLine("INFO", `Dust ${DUST_VERSION} is ready`, {
    url: cluster.parts.port.identity.apiUrl,
    members: cluster.view.members.length,
    leader: cluster.view.leader?.name ?? "",
  });
}
