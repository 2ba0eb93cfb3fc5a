/** The Databases page: lists, creates and forks databases, and links to the console of each. */
import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { sizeText } from "../../base/messages/size_text.ts";
import type { DatabaseOrder } from "../../base/names/named_database.ts";
import { newIdempotencyKey, proxyPrefix, request } from "../api/http.ts";
import { Confirm } from "../parts/confirm.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { countText, durationText, ErrorText, Needs } from "../parts/notices.tsx";
import type { PageProps } from "./page.ts";

interface Usage {
  readonly name: string;
  readonly size_bytes: number | null;
  readonly max_db_size: number | null;
  readonly recent_requests: number;
  readonly recent_seconds: number;
}

interface Listed {
  readonly namespaces: readonly Usage[];
  readonly next: string | null;
}

const PAGE_LENGTH = 100;

const FIGURES = [
  {
    order: "size",
    title: "Size",
    text: ({ size_bytes: size }: Usage) => size === null ? "unknown" : sizeText(size),
  },
  {
    order: "quota",
    title: "Quota",
    text: ({ max_db_size: size }: Usage) => size === null ? "none" : sizeText(size),
  },
  {
    order: "requests",
    title: "Requests",
    text: (usage: Usage) => countText(usage.recent_requests),
  },
  { order: "time", title: "Time", text: (usage: Usage) => durationText(usage.recent_seconds) },
] as const;

export function DatabasesPage({ may, isShown, session }: PageProps): VNode | null {
  const [after, setAfter] = useState("");
  const [added, setAdded] = useState<{ readonly source?: string }>();
  const [sort, setSort] = useState<DatabaseOrder>("name");
  const sortBy = (order: DatabaseOrder): void => {
    setSort(order);
    setAfter("");
  };
  const isRead = isShown && may("databases");
  const { value, error } = useLoaded(
    async (): Promise<Listed | undefined> =>
      isRead
        ? JSON.parse(
          await request(
            `/v1/namespaces?sort=${sort}&limit=${PAGE_LENGTH}&after=${encodeURIComponent(after)}`,
          ),
        )
        : undefined,
    [isRead, after, sort, added],
  );
  if (!isRead) return isShown ? <Needs permission="databases" /> : null;
  const rows = [
    { name: "default", usage: undefined },
    ...value?.namespaces.map((usage) => ({ name: usage.name, usage })) ?? [],
  ];
  return (
    <>
      <div class="bar">
        <h2 class="grow">Databases</h2>
        <input
          aria-label="Names after"
          placeholder="Names after…"
          value={after}
          onInput={(event) => setAfter(event.currentTarget.value)}
        />
        {value?.next && (
          <button type="button" onClick={() => setAfter(value.next ?? "")}>Next</button>
        )}
        <button type="button" onClick={() => setAdded({})}>New database</button>
      </div>
      <ErrorText text={error} />
      <p>Requests and time are those of node {session.node}, in the last 5 to 10 minutes.</p>
      <div class="card">
        <table class="statements">
          <thead>
            <tr>
              {[{ order: "name", title: "Name" } as const, ...FIGURES].map(({ order, title }) => (
                <th
                  key={order}
                  aria-sort={order !== sort
                    ? "none"
                    : order === "name"
                    ? "ascending"
                    : "descending"}
                >
                  <button type="button" onClick={() => sortBy(order)}>{title}</button>
                </th>
              ))}
              <th />
            </tr>
          </thead>
          <tbody>
            {rows.map(({ name, usage }) => (
              <tr key={name}>
                <td>
                  <a href={`${proxyPrefix()}/d/${name}/console/#tables`}>{name}</a>
                </td>
                {FIGURES.map(({ order, text }) => <td key={order}>{usage && text(usage)}</td>)}
                <td class="actions">
                  <button
                    type="button"
                    aria-label={`Fork ${name}`}
                    onClick={() => setAdded({ source: name })}
                  >
                    Fork
                  </button>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {added && <NewDatabase {...added} onClose={() => setAdded(undefined)} />}
    </>
  );
}

function NewDatabase(
  { source, onClose }: { readonly source?: string; readonly onClose: () => void },
): VNode {
  const [name, setName] = useState("");
  const headers = useMemo(() => ({ "idempotency-key": newIdempotencyKey() }), [name]);
  const path = source
    ? `${source}/fork/${encodeURIComponent(name)}`
    : `${encodeURIComponent(name)}/create`;
  return (
    <Confirm
      title={source ? `Fork ${source}` : "New database"}
      verb="Create"
      isReady={name !== ""}
      action={() => request(`/v1/namespaces/${path}`, { method: "POST", headers })}
      onClose={onClose}
    >
      <label>
        Name <input value={name} onInput={(event) => setName(event.currentTarget.value)} />
      </label>
    </Confirm>
  );
}
