/**
 * A simulated RPC between two processes. It takes time, and returns a response only if both links
 * are up and both processes are alive.
 */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import type { SimProcess } from "./sim_process.ts";
import type { World } from "./world.ts";

const CALL_MS_MAX = 3_000;

/**
 * Runs `answer` in the process of `to`.
 * @throws {OperatingError} the callee's error, or `outcome_unknown` if there is no response.
 */
export function callProcess<Result>(
  { world, from, to }: { readonly world: World; readonly from: SimProcess; readonly to: NodeId },
  answer: (there: SimProcess) => Result | Promise<Result>,
): Promise<Result> {
  const { network, options } = world;
  const { id } = from.machine;
  const [min, max] = options.networkMs;
  return new Promise((resolve, reject) => {
    from.plan(CALL_MS_MAX, () => reject(new OperatingError("outcome_unknown", "no answer")));
    from.plan(max - min + 1, () => {
      const there = world.machines.get(to)?.process;
      if (there === undefined || !network.isOpen(id, to)) return;
      const respond = (settle: () => void): void => {
        if (!there.isAlive) return;
        from.plan(max - min + 1, () => {
          if (network.isOpen(to, id)) settle();
        });
      };
      there.enter(() => {
        new Promise<Result>((answered) => answered(answer(there))).then(
          (result) => respond(() => resolve(result)),
          (error) => {
            if (error instanceof OperatingError) respond(() => reject(error));
            else there.failed(error);
          },
        );
      });
    });
  });
}
