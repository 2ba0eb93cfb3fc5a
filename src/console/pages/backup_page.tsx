/** The Backup page: download, restore, automatic backups and the history. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { messageOf } from "../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { suggestedCommand } from "../../base/messages/suggested_command.ts";
import { getJson, type Member, readMembers } from "../api/cluster.ts";
import { saveFile, transfer } from "../api/http.ts";
import { Write } from "../api/write.ts";
import { Confirm } from "../parts/confirm.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText, Needs } from "../parts/notices.tsx";
import { useJob } from "../parts/progress.tsx";
import type { PageProps } from "./page.ts";

const NEEDS_EMPTY = "Nothing was restored: an SQL backup needs an empty database. " +
  "Restore it into a new database, or replace this one with an SQLite file";

interface LoadStatus {
  readonly stage: string;
  readonly done_bytes: number;
  readonly total_bytes: number;
}

/** The leader's report, and the page's database. */
type Report = Required<Pick<Member, "id" | "health">> & { readonly database: string };

export function BackupPage(props: PageProps): VNode {
  const isPolled = props.isShown && props.may("status");
  const { value: members, error } = useLoaded(
    async () => isPolled ? await readMembers() : undefined,
    [isPolled],
    isPolled ? 2_000 : undefined,
  );
  const leader = members?.find((member) => member.leader);
  const reported = (Part: (leader: Report) => VNode): VNode =>
    error !== undefined
      ? <ErrorText text={error} />
      : leader?.health === undefined
      ? <p>The leader has not reported yet.</p>
      : <Part id={leader.id} health={leader.health} database={props.session.database} />;
  const section = (title: string, permission: string, content: VNode): VNode => (
    <section class="card" aria-label={title}>
      <h2>{title}</h2>
      {props.may(permission) ? content : <Needs permission={permission} />}
    </section>
  );
  return (
    <>
      {section("Download a backup", "backup", <Download {...props} />)}
      {section("Restore a backup", "load", <Restore {...props} />)}
      {section("Automatic backups", "status", reported(Automatic))}
      {section("History", "status", reported(History))}
    </>
  );
}

function Download({ session }: PageProps): VNode {
  const [isSql, setSql] = useState(false);
  const [isCompressed, setCompressed] = useState(false);
  const [isVacuumed, setVacuumed] = useState(false);
  const job = useJob();
  const download = (): void =>
    job.start(async (report) => {
      report("Making the backup");
      const options = [
        isSql && "fmt=sql",
        isCompressed && "compress",
        !isSql && isVacuumed && "vacuum",
      ];
      const onProgress = (share: number): void => report("Downloading", share);
      const blob = await transfer(`/db/backup?${options.filter(Boolean).join("&")}`, {
        onProgress,
      });
      const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
      const ending = `${isSql ? "sql" : "sqlite"}${isCompressed ? ".gz" : ""}`;
      const name = `dust-${session.database}-${time}.${ending}`;
      saveFile(name, blob);
      return `Downloaded ${name} (${blob.size.toLocaleString("en")} bytes).`;
    });
  return (
    <>
      <div class="bar">
        <select
          aria-label="Format"
          onChange={(event) => setSql(event.currentTarget.value === "sql")}
        >
          <option value="binary">SQLite file</option>
          <option value="sql">SQL text</option>
        </select>
        <label class="bar">
          <input type="checkbox" onChange={(event) => setCompressed(event.currentTarget.checked)} />
          Compress with gzip
        </label>
        <label class="bar">
          <input
            type="checkbox"
            disabled={isSql}
            onChange={(event) => setVacuumed(event.currentTarget.checked)}
          />
          Leave out free pages
        </label>
        <button type="button" class="primary" disabled={job.isRunning} onClick={download}>
          Download
        </button>
      </div>
      <p>
        It has only the database <code>{session.database}</code>.
      </p>
      {job.view}
    </>
  );
}

function Restore({ may, onChanged, session: { database } }: PageProps): VNode {
  const [file, setFile] = useState<File>();
  const write = useMemo(() => new Write(), [file]);
  const [isAsking, setAsking] = useState(false);
  const job = useJob();
  const { value: status } = useLoaded(
    async () =>
      job.isRunning && may("status")
        ? (await getJson<{ load?: LoadStatus }>("/status?key=store")).load
        : undefined,
    [job.isRunning],
    job.isRunning ? 500 : undefined,
  );
  const restore = (upload: File): void =>
    job.start(async (report) => {
      const onProgress = (share: number): void =>
        share < 1 ? report("Uploading", share) : report("Loading");
      await write.post("/db/load", { upload, onProgress }).catch((error) => {
        const message = messageOf(error);
        throw / already exists\b/.test(message) ? new Error(`${message}. ${NEEDS_EMPTY}`) : error;
      });
      onChanged();
      return `Restored ${upload.name} into ${database}.`;
    });
  return (
    <>
      <div class="bar">
        <input
          type="file"
          aria-label="Backup file"
          onChange={({ currentTarget }) => setFile(currentTarget.files?.[0])}
        />
        <button type="button" disabled={!file || job.isRunning} onClick={() => setAsking(true)}>
          Restore
        </button>
      </div>
      {job.view}
      {job.isRunning && status && (
        <p>
          The node is {status.stage}
          {status.total_bytes > 0 &&
            `: ${Math.floor(100 * status.done_bytes / status.total_bytes)}%`}
        </p>
      )}
      {isAsking && file && (
        <Confirm
          title={`Restore ${file.name} into ${database}?`}
          verb="Restore"
          action={() => restore(file)}
          onClose={() => setAsking(false)}
        >
          <p>
            <b>An SQLite file replaces all data of the database {database}, on all nodes.</b>{" "}
            SQL text runs on the existing data, so an SQL backup needs an empty database. Either
            takes effect completely or not at all.
          </p>
        </Confirm>
      )}
    </>
  );
}

function Automatic({ id, health: { backup } }: Report): VNode {
  if (backup === undefined) {
    return (
      <p>
        They are off. Start the nodes with <code>--auto-backup</code> to turn them on.
      </p>
    );
  }
  const time = backup.last_time && new Date(backup.last_time).toLocaleString();
  return (
    <>
      <p>
        Every {backup.interval}, if the data has changed, to <code>{backup.destination}</code>.{" "}
        {time ? `The last one was made at ${time}.` : `Node ${id} has made none since its start.`}
      </p>
      <ErrorText
        text={backup.last_error ? `The last attempt failed: ${backup.last_error}` : undefined}
      />
    </>
  );
}

function History({ health: { history }, database }: Report): VNode {
  if (history === undefined) {
    return (
      <p>
        It is off. Start the nodes with <code>--history</code> to be able to restore any moment.
      </p>
    );
  }
  const { destination, oldest_time, newest_time, lag_seconds, last_error } = history;
  // A bucket is named by its settings file, of which the node does not report the path.
  const source = /^(\/|s3:|gs:)/.test(destination) ? destination : "SETTINGS_FILE";
  const target = {
    database: database === DEFAULT_NAME ? undefined : database,
    history: { from: source },
  };
  const flags = { at: newest_time, output: "restored.sqlite" };
  const local = (time: string): string => new Date(time).toLocaleString();
  return (
    <>
      <p>
        Writes are kept in <code>{destination}</code>. {oldest_time === ""
          ? "Nothing can be restored until the first base copy is stored."
          : `The restorable window is ${local(oldest_time)} to ${local(newest_time)}.`}{" "}
        {lag_seconds === 0 ? "All writes are stored." : `The lag is ${lag_seconds.toFixed(1)} s.`}
      </p>
      <ErrorText text={last_error ? `The history has a problem: ${last_error}` : undefined} />
      {oldest_time !== "" && (
        <pre>
          {`${suggestedCommand("history", target)}  # lists the writes, and any gaps\n`}
          {suggestedCommand("restore", target, { flags })}
        </pre>
      )}
    </>
  );
}
