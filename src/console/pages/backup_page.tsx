/** The Backup page: download, restore, automatic backups and the import of a file. */
// deno-lint-ignore-file no-boolean-literal-for-arguments -- hooks take their state as an argument.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { getJson, readMembers } from "../api/cluster.ts";
import { load, saveFile, transfer } from "../api/http.ts";
import { Confirm } from "../parts/confirm.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText, Needs } from "../parts/notices.tsx";
import { useJob } from "../parts/progress.tsx";
import { FileImport } from "./file_import.tsx";
import type { PageProps } from "./page.ts";

interface LoadStatus {
  readonly stage: string;
  readonly done_bytes: number;
  readonly total_bytes: number;
}

export function BackupPage(props: PageProps): VNode {
  const section = (title: string, permission: string, content: VNode): VNode => (
    <section class="card" aria-label={title}>
      <h2>{title}</h2>
      {props.may(permission) ? content : <Needs permission={permission} />}
    </section>
  );
  return (
    <>
      {section("Download a backup", "backup", <Download />)}
      {section("Restore a backup", "load", <Restore {...props} />)}
      {section("Automatic backups", "status", <Automatic isShown={props.isShown} />)}
      {section("Import a file", props.may("load") ? "load" : "execute", <FileImport {...props} />)}
    </>
  );
}

function Download(): VNode {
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
      const name = `dust-${time}.${isSql ? "sql" : "sqlite"}${isCompressed ? ".gz" : ""}`;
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
      {job.view}
    </>
  );
}

function Restore({ may, onChanged }: PageProps): VNode {
  const [file, setFile] = useState<File>();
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
      await load("/db/load", { upload, onProgress });
      onChanged();
      return `Restored ${upload.name}.`;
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
          title={`Restore ${file.name}?`}
          verb="Restore"
          action={() => restore(file)}
          onClose={() => setAsking(false)}
        >
          <p>
            <b>An SQLite file replaces all data on all nodes.</b>{" "}
            SQL text runs on the existing data. Either takes effect completely or not at all.
          </p>
        </Confirm>
      )}
    </>
  );
}

function Automatic({ isShown }: Pick<PageProps, "isShown">): VNode {
  const { value: members, error } = useLoaded(readMembers, [isShown], isShown ? 2_000 : undefined);
  if (error !== undefined) return <ErrorText text={error} />;
  const leader = members?.find((member) => member.leader);
  if (leader?.health === undefined) return <p>The leader makes them, and has not reported yet.</p>;
  const { backup } = leader.health;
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
        {time
          ? `The last one was made at ${time}.`
          : `Node ${leader.id} has made none since its start.`}
      </p>
      <ErrorText
        text={backup.last_error ? `The last attempt failed: ${backup.last_error}` : undefined}
      />
    </>
  );
}
