/** Worker for deno_reused_thread_test.ts. */
import { serveThread } from "../deno_worker_thread.ts";

const id = crypto.randomUUID();

const service = { id: (_: undefined): string => id };
export type NamingService = typeof service;

serveThread({ service });
