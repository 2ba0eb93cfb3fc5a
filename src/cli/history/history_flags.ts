/** The flags of `dust history`, `dust restore --from` and `dust undo`. */
import { countFlag, type Flag, listFlag, switchFlag, textFlag } from "../../config/flag.ts";
import { MOMENT_FORMS, parseMoment } from "../../services/history/moment.ts";
import { type ColumnValue, parseColumnValue } from "../../tools/undo/column_values.ts";

const HISTORY = "History";

const CLUSTER_FLAG = textFlag({
  group: HISTORY,
  repeat: "is refused",
  placeholder: "ID",
  description: "The start of a cluster's id, if several clusters share the history",
});

export const HISTORY_FLAGS = {
  "grep": textFlag({
    group: HISTORY,
    repeat: "is refused",
    placeholder: "TEXT",
    description:
      "Only statements whose SQL or parameters contain TEXT, in any case, quoting or spacing",
  }),
  "since": momentFlag("Only writes at or after this time"),
  "until": momentFlag("Only writes at or before this time"),
  "rows": switchFlag({
    group: HISTORY,
    description: "Replay the writes in TMPDIR, and show how many rows each changed in each table",
  }),
  "min-rows": countFlag({
    group: HISTORY,
    repeat: "is refused",
    initial: 0,
    min: 1,
    description: "Like --rows, but only writes that changed at least this many",
    defaultText: "",
  }),
  "all": switchFlag({
    group: HISTORY,
    description: "At a terminal, list all writes and not only a page of the newest",
  }),
  "json": switchFlag({ group: HISTORY, description: "Print JSON, with nothing shortened" }),
  "cluster": CLUSTER_FLAG,
  "replay": switchFlag({
    group: HISTORY,
    description: "Also rebuild all databases in TMPDIR, and compare the results with the cluster's",
  }),
  "extensions-path": listFlag({
    group: HISTORY,
    repeat: "adds",
    placeholder: "PATH,...",
    description: "The SQLite extensions that the cluster had",
  }),
} as const;

export const RESTORE_FROM_FLAGS = {
  "from": textFlag({
    group: HISTORY,
    repeat: "is refused",
    placeholder: "SOURCE",
    description: "Directory, URL or settings file of the history to restore from",
  }),
  "at": momentFlag("Restore the state at this time"),
  "before": countFlag({
    group: HISTORY,
    repeat: "is refused",
    initial: 0,
    min: 1,
    description: "Restore the state just before the write with this index",
    defaultText: "the latest state",
  }),
  "output": {
    ...textFlag({
      group: HISTORY,
      repeat: "is refused",
      placeholder: "FILE",
      description: "Save the result as this new SQLite file, and leave the cluster as it is",
    }),
    // An unset variable in a script must not turn a copy into a restore of the cluster.
    expected: "the name of a file",
    parse: (text: string): string | undefined => text === "" || text === "-" ? undefined : text,
  },
  "yes": switchFlag({ group: HISTORY, description: "Replace the database without asking" }),
  "accept-loss": switchFlag({
    group: HISTORY,
    description: "Restore even if the cluster has writes that the history lacks",
  }),
  "cluster": CLUSTER_FLAG,
  "extensions-path": HISTORY_FLAGS["extensions-path"],
} as const;

const SET_FLAG: Flag<readonly ColumnValue[]> = {
  ...listFlag({
    group: HISTORY,
    repeat: "adds",
    placeholder: "TABLE.COLUMN=EXPR",
    description: "The value of a column in the rows that return",
  }),
  defaultValue: [],
  expected: "TABLE.COLUMN=EXPR, with one SQL expression",
  parse: (text) => {
    const value = parseColumnValue(text);
    return value && [value];
  },
};

export const UNDO_FLAGS = {
  "from": {
    ...RESTORE_FROM_FLAGS.from,
    description: "Directory, URL or settings file of the cluster's history",
  },
  "grep": {
    ...HISTORY_FLAGS.grep,
    description: "Undo the writes that dust history lists with this --grep",
    // An unset variable in a script must not widen the undo to all writes.
    expected: "some text",
    parse: (text: string): string | undefined => text.trim() === "" ? undefined : text,
  },
  "since": momentFlag("Undo the writes at or after this time"),
  "until": HISTORY_FLAGS.until,
  "table": {
    ...listFlag({
      group: HISTORY,
      repeat: "adds",
      placeholder: "NAME,...",
      description: "Undo only the changes to these tables",
    }),
    // An unset variable in a script must not widen the undo to all tables.
    parse: (text: string): readonly string[] | undefined => {
      const names = text.split(",").map((name) => name.trim());
      return names.includes("") ? undefined : names;
    },
  },
  "set": SET_FLAG,
  "keep-later": switchFlag({
    group: HISTORY,
    description:
      "Where a later write assigned the same column, keep its value and undo the other columns",
  }),
  "skip-conflicts": switchFlag({
    group: HISTORY,
    description: "Undo the rows without a conflict, and save the others to a file",
  }),
  "dry-run": switchFlag({ group: HISTORY, description: "Only show what would change" }),
  "output": {
    ...RESTORE_FROM_FLAGS.output,
    description: "Save the undo as this new SQL file, and leave the cluster as it is",
  },
  "yes": switchFlag({ group: HISTORY, description: "Undo without asking" }),
  "cluster": CLUSTER_FLAG,
  "extensions-path": RESTORE_FROM_FLAGS["extensions-path"],
} as const;

/** The value is the text; "" if the flag is not given. */
function momentFlag(description: string): Flag<string> {
  return {
    ...textFlag({
      group: HISTORY,
      repeat: "is refused",
      placeholder: "TIME",
      description: `${description}: ${MOMENT_FORMS}`,
    }),
    expected: MOMENT_FORMS,
    parse: (text) => parseMoment(text, 0) === undefined ? undefined : text,
  };
}
