/**
 * Records V8's sampling profiles of the main thread for `--cpu-profile` and `--mem-profile`, in the
 * JSON formats that Chrome DevTools opens (.cpuprofile and .heapprofile).
 */
import { Session } from "node:inspector/promises";
import type { Config } from "../../config/config.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

/**
 * Starts the profilers. A file that cannot be written is logged at once, and does not stop the node.
 * @returns a function that stops them and writes the files.
 */
export async function startProfiles(
  { cpuPath, memoryPath }: Config["profiles"],
  logger: Logger,
): Promise<() => Promise<void>> {
  const session = new Session();
  session.connect();
  const write = async (path: string, text: string): Promise<boolean> => {
    try {
      await Deno.writeTextFile(path, text);
      return true;
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      logger.error("Cannot write the profile", { path, reason: error.message });
      return false;
    }
  };
  const running: (readonly [path: string, stop: () => Promise<{ profile: unknown }>])[] = [];
  if (cpuPath !== undefined && await write(cpuPath, "")) {
    await session.post("Profiler.enable");
    await session.post("Profiler.start");
    running.push([cpuPath, () => session.post("Profiler.stop")]);
  }
  if (memoryPath !== undefined && await write(memoryPath, "")) {
    await session.post("HeapProfiler.startSampling");
    running.push([memoryPath, () => session.post("HeapProfiler.stopSampling")]);
  }
  return async () => {
    for (const [path, stop] of running) {
      const { profile } = await stop();
      if (await write(path, JSON.stringify(profile))) logger.info("Wrote a profile", { path });
    }
    session.disconnect();
  };
}
