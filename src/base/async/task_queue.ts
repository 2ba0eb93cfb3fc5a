/** Runs asynchronous tasks one at a time, in order. A task that fails does not affect the next. */
export class TaskQueue {
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.#last.then(task);
    this.#last = Promise.allSettled([result]);
    return result;
  }
}
