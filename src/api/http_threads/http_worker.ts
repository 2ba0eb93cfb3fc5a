/** Entry point of an HTTP thread. It listens on the client port together with its siblings. */
import { Tokens } from "../auth/tokens.ts";
import { Users } from "../auth/users.ts";
import { assertDefined } from "../../base/errors/assert.ts";
import { messageOf, OperatingError } from "../../base/errors/errors.ts";
import { handleInternalErrors } from "../../base/errors/internal_errors.ts";
import { Counters } from "../http/shared/counters.ts";
import { ConnectionCount } from "../http/server/connection_count.ts";
import type { HttpServer } from "../http/server/http_server.ts";
import { startHttpServer } from "../http/server/server.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { countResourceIds } from "../../base/os/deno_workarounds/deno_resource_ids.ts";
import { serveThread } from "../../base/os/deno_worker_thread.ts";
import { asFatal } from "../../state_machine/shared/files/thread_errors.ts";
import { CatalogStamps } from "./catalog_stamps.ts";
import { ReadPermit } from "./read_permit.ts";
import type { MainService, ThreadService, ThreadSetup } from "./services.ts";
import { ThreadApi } from "./thread_api.ts";
import { ThreadCatalog } from "./thread_catalog.ts";
import { ThreadDatabase } from "./thread_database.ts";

interface Listening {
  readonly server: HttpServer;
  readonly users: Users | undefined;
  readonly api: ThreadApi;
  readonly database: ThreadDatabase;
}

const clock = new DenoClock();
let listening: Listening | undefined;

const service: ThreadService = {
  listen: (setup) => {
    listening = listen(setup);
  },
  updateCertificates: (certificate) => require().server.updateCertificates(certificate),
  updateAccess: ({ users = [], tokenKeys }) =>
    require().users?.replace(users, tokenKeys && new Tokens(tokenKeys, clock)),
  shutdown: () => require().server.shutdown(),
  countResourceIds,
  onCluster: (cluster) => require().api.pipelines.onCluster(cluster),
  openFile: (file) => require().database.openFile(file),
  closeFile: () => require().database.closeFile(),
  forgetDatabase: (id) => require().database.forget(id),
  readBody: (id) => require().api.relay.readBody(id),
  readChunk: (id) => require().api.relay.readChunk(id),
  cancelBody: (id) => require().api.relay.cancelBody(id),
  sendOnSocket: ({ id, message }) => require().api.relay.sendOnSocket(id, message),
  closeSocket: ({ id, code, reason }) => require().api.relay.closeSocket(id, code, reason),
};

const main = serveThread<MainService>({ service, clock, explain: asFatal });

function listen(setup: ThreadSetup): Listening {
  handleInternalErrors({
    onFatal: crash,
    onInternalError: (error) => main.notify("onInternalError", error),
  });
  const connections = new ConnectionCount(
    setup.connections,
    () => main.notify("onRefused", undefined),
  );
  const permit = new ReadPermit(setup.permit);
  const counters = new Counters(setup.counters);
  const users = setup.users && new Users(setup.users, {
    checker: { check: (check, address) => main.call("checkHash", { check, address }) },
    tokens: setup.tokenKeys && new Tokens(setup.tokenKeys, clock),
  });
  const catalog = new ThreadCatalog(main, new CatalogStamps(setup.stamps));
  const database = new ThreadDatabase({
    main,
    users,
    catalog,
    budget: setup.budget,
    permit,
    counters,
    clock,
    onFatal: crash,
  });
  const api = new ThreadApi(setup, { main, database, users, catalog, counters, clock });
  try {
    const server = startHttpServer({ ...setup, api, connections, sharesPort: true, clock, crash });
    return { server, api, database, users };
  } catch (error) {
    throw new OperatingError("conflict", messageOf(error));
  }
}

function require(): Listening {
  return assertDefined(listening, "HTTP thread: not listening");
}

/** `Deno.exit` would end only this thread. */
function crash(error: unknown): void {
  main.reportFatal(error);
}
