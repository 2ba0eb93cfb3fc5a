/**
 * The writer thread, on a file system that has no space for a long write. Product code does not
 * import this file.
 */
import { FreeSpaceGuard } from "../shared/files/free_space_guard.ts";
import "../writer/writer_worker.ts";

Object.defineProperty(FreeSpaceGuard.prototype, "freeBytes", { value: 0 });
