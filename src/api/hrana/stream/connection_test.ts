import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { NEW_CONNECTION, SWITCH } from "../../../command/connection_state.ts";
import { type ConnectionOptions, HranaConnection } from "./connection.ts";

Deno.test("During an upgrade from feature level 7, a connection uses nothing that older nodes lack (F1)", async () => {
  const host = { featureLevel: 7 };
  const connection = new HranaConnection({ host } as ConnectionOptions, NEW_CONNECTION);
  connection.lockWaitMs = 5;
  const state = { ...NEW_CONNECTION, switches: SWITCH.case_sensitive_like };
  const adopt = () => connection.adopt({ statements: [], connection: state });
  throws(adopt, /finish the upgrade/);
  deepStrictEqual((await connection.bodyOf([])).connection, NEW_CONNECTION);
  strictEqual(connection.hasPages, false);
  host.featureLevel = 8;
  adopt();
  strictEqual((await connection.bodyOf([])).connection?.lockWaitMs, 5);
  strictEqual(connection.hasPages, true);
});
