import { deepStrictEqual } from "node:assert/strict";
import { membersOf, outcomeOf } from "./outcomes.ts";

const VALUE = '[{"type":"text","value":"}],\\"error_v2\\":{[\\\\"}]';

function rows(end: string): string {
  return `{"cols":[{"name":"a]","decltype":null}],"rows":[${VALUE},${VALUE}]${end}`;
}

Deno.test("outcomeOf() preserves results and finds errors, including those after rows", () => {
  const whole = rows(',"affected_row_count":0,"last_insert_rowid":null}');
  const failed = '"error_v2":{"message":"no","sqlite":{"code":19,"extended_code":2067}}}';
  const error = { message: "SQLite error: no", code: "SQLITE_CONSTRAINT" };
  deepStrictEqual(membersOf(`[${whole},{${failed},${rows(`,${failed}`)},{}]`).map(outcomeOf), [
    { kind: "ok", result: whole },
    { kind: "error", error },
    { kind: "error", error },
    { kind: "ok", result: "{}" },
  ]);
  deepStrictEqual(membersOf("[]"), []);
});
