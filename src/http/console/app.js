/**
 * The console page: runs SQL and shows results, tables and the leader. All content is inserted as
 * text, never as HTML. It calls the public HTTP API with the browser's credentials.
 */
import { parseExactly, quoteName, showValue, splitStatements } from "./sql_text.js";

/** More rows would make the page slow. */
const ROWS_SHOWN_MAX = 1_000;
/** A larger response is canceled. */
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;
const HISTORY_MAX = 20;
const CLUSTER_REFRESH_MS = 5_000;

const TABLES_SQL = `SELECT name FROM pragma_table_list
  WHERE schema = 'main' AND type <> 'shadow' AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY name`;

const CHANGE = /^(?:INSERT|REPLACE|UPDATE|DELETE|WITH)\b/i;

const element = (id) => document.getElementById(id);

let running;

/** Creates an element that contains `text` and `children`. */
function make(tag, { text = "", className = "" } = {}, children = []) {
  const made = document.createElement(tag);
  made.textContent = text;
  made.className = className;
  made.append(...children);
  return made;
}

function makeButton(text, onClick) {
  const button = make("button", { text });
  button.type = "button";
  button.title = text;
  button.addEventListener("click", onClick);
  return make("li", {}, [button]);
}

async function readText(response) {
  const pieces = [];
  let sizeBytes = 0;
  for (const reader = response.body.getReader();;) {
    const { done, value } = await reader.read();
    if (done) return await new Blob(pieces).text();
    pieces.push(value);
    sizeBytes += value.length;
    if (sizeBytes > RESPONSE_BYTES_MAX) {
      await reader.cancel();
      throw new Error("The response is too large for this page: add a LIMIT, or use dust shell.");
    }
  }
}

/** Sends statements. @throws {Error} with a message for the user, if the request failed. */
async function send(path, statements, signal) {
  const response = await fetch(path, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(statements),
    signal,
  });
  const text = await readText(response);
  if (!response.ok) throw new Error(text.trim() || `${response.status} ${response.statusText}`);
  const body = parseExactly(text);
  if (body.error !== undefined) throw new Error(body.error);
  return body;
}

function makeTable({ columns, types, values }) {
  const heads = columns.map((name, column) =>
    make("th", { text: `${name} ` }, [make("small", { text: types[column] })])
  );
  const rows = values.slice(0, ROWS_SHOWN_MAX).map((row) =>
    make(
      "tr",
      {},
      row.map((value, column) => {
        const { text, kind } = showValue(value, types[column]);
        return make("td", { text, className: kind });
      }),
    )
  );
  const table = make("table", {}, [
    make("thead", {}, [make("tr", {}, heads)]),
    make("tbody", {}, rows),
  ]);
  return make("div", { className: "scroll" }, [table]);
}

function describe(sql, result) {
  const { columns, values = [], rows_affected: affected, last_insert_id: rowid } = result;
  if (columns !== undefined) {
    const shown = values.length > ROWS_SHOWN_MAX ? `, the first ${ROWS_SHOWN_MAX} shown` : "";
    return `${values.length} ${values.length === 1 ? "row" : "rows"}${shown}`;
  }
  // For other statements, the result still carries the counts of the previous change.
  if (affected === undefined || !CHANGE.test(sql)) return "Done";
  const rows = `${affected} ${affected === 1 ? "row" : "rows"} changed`;
  return rowid === undefined ? rows : `${rows}, last rowid ${rowid}`;
}

function makeResult(sql, result) {
  const parts = [make("pre", { text: sql })];
  if (result === undefined) parts.push(make("p", { text: "Not run" }));
  else if (result.error !== undefined) {
    parts.push(make("p", { text: result.error, className: "error" }));
  } else {
    if (result.columns !== undefined) {
      parts.push(makeTable({ types: [], values: [], ...result }));
    }
    parts.push(make("p", { text: describe(sql, result) }));
  }
  return make("article", { className: "result" }, parts);
}

function remember(sql) {
  const history = element("history");
  for (const item of [...history.children]) if (item.textContent === sql) item.remove();
  history.prepend(makeButton(sql, () => {
    element("sql").value = sql;
    element("sql").focus();
  }));
  while (history.children.length > HISTORY_MAX) history.lastChild.remove();
}

async function run() {
  const sql = element("sql").value.trim();
  const statements = splitStatements(sql);
  if (statements.length === 0 || running !== undefined) return;
  remember(sql);
  running = new AbortController();
  element("run").hidden = true;
  element("cancel").hidden = false;
  element("time").value = "";
  const transaction = element("transaction").checked ? "&transaction" : "";
  const path = `../db/request?timings&blob_array&level=${element("level").value}${transaction}`;
  try {
    const { results, time } = await send(path, statements, running.signal);
    element("time").value = `${(Number(time) * 1000).toFixed(1)} ms`;
    element("results").replaceChildren(
      ...statements.map((statement, at) => makeResult(statement, results[at])),
    );
  } catch (error) {
    const message = error.name === "AbortError"
      ? "Canceled. A write in flight may still have been applied."
      : error.message;
    element("results").replaceChildren(makeResult(sql, { error: message }));
  } finally {
    running = undefined;
    element("run").hidden = false;
    element("cancel").hidden = true;
  }
  await showTables();
}

async function showTables() {
  const list = element("tables");
  try {
    const { results: [{ values = [], error }] } = await send("../db/query?level=none", [
      TABLES_SQL,
    ]);
    if (error !== undefined) throw new Error(error);
    list.replaceChildren(...values.map(([name]) =>
      makeButton(name, () => {
        element("sql").value = `SELECT * FROM ${quoteName(name)} LIMIT 100`;
        run();
      })
    ));
  } catch (error) {
    list.replaceChildren(make("li", { text: error.message, className: "error" }));
  }
}

/** Shows the number of nodes, the leader, and any unreachable nodes. */
async function showCluster() {
  const status = element("cluster");
  try {
    const response = await fetch("../nodes?ver=2&nonvoters");
    const text = await readText(response);
    if (!response.ok) throw new Error(text.trim() || response.statusText);
    const { nodes } = parseExactly(text);
    const leader = nodes.find((node) => node.leader);
    const unreachable = nodes.filter((node) => !node.reachable).map(({ id }) => id);
    const count = nodes.length === 1 ? "One node" : `${nodes.length} nodes`;
    status.textContent = `${count}, ${leader === undefined ? "no leader" : `${leader.id} leads`}` +
      (unreachable.length > 0 ? `, unreachable: ${unreachable.join(", ")}` : "");
    status.className = leader === undefined || unreachable.length > 0 ? "error" : "";
  } catch (error) {
    status.textContent = `Cannot get the cluster status: ${error.message}`;
    status.className = "error";
  }
}

element("form").addEventListener("submit", (event) => {
  event.preventDefault();
  run();
});
element("sql").addEventListener("keydown", (event) => {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
});
element("cancel").addEventListener("click", () => running?.abort());
setInterval(() => {
  if (document.visibilityState === "visible") showCluster();
}, CLUSTER_REFRESH_MS);
element("sql").focus();
await Promise.all([showCluster(), showTables()]);
