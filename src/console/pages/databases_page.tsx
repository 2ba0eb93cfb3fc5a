/** The Databases page: lists, creates and forks databases, and links to the console of each. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { getJson } from "../api/cluster.ts";
import { request } from "../api/http.ts";
import { Confirm } from "../parts/confirm.tsx";
import { useLoaded } from "../parts/hooks.ts";
import { ErrorText, Needs } from "../parts/notices.tsx";
import type { PageProps } from "./page.ts";

interface Listed {
  readonly namespaces: readonly { readonly name: string }[];
  readonly next: string | null;
}

const PAGE_LENGTH = 100;

export function DatabasesPage({ may, isShown }: PageProps): VNode | null {
  const [after, setAfter] = useState("");
  const [added, setAdded] = useState<{ readonly source?: string }>();
  const isRead = isShown && may("databases");
  const { value, error } = useLoaded(
    async () =>
      isRead
        ? await getJson<Listed>(
          `/v1/namespaces?limit=${PAGE_LENGTH}&after=${encodeURIComponent(after)}`,
        )
        : undefined,
    [isRead, after, added],
  );
  if (!isRead) return isShown ? <Needs permission="databases" /> : null;
  const names = ["default", ...value?.namespaces.map(({ name }) => name) ?? []];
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
      <div class="card">
        <table>
          <tbody>
            {names.map((name) => (
              <tr key={name}>
                <td>
                  <a href={consoleOf(name)}>{name}</a>
                </td>
                <td>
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
  const path = source
    ? `${source}/fork/${encodeURIComponent(name)}`
    : `${encodeURIComponent(name)}/create`;
  return (
    <Confirm
      title={source ? `Fork ${source}` : "New database"}
      verb="Create"
      isReady={name !== ""}
      action={() => request(`/v1/namespaces/${path}`, { method: "POST" })}
      onClose={onClose}
    >
      <label>
        Name <input value={name} onInput={(event) => setName(event.currentTarget.value)} />
      </label>
    </Confirm>
  );
}

/** Keeps the path prefix of a proxy. */
function consoleOf(name: string): string {
  return location.pathname.replace(/(\/d\/[^/]+)?\/console\/[^/]*$/, `/d/${name}/console/#tables`);
}
