/** The components of a store that use the engine in the background, and so must stop before it closes. */

type BackgroundTask = {
  /** Absent if the task starts by itself when it has work. */
  start?(): Promise<void>;
  /** Resolves once the task no longer uses the engine. */
  stop(): Promise<void> | void;
};

export class BackgroundTasks {
  private readonly tasks: BackgroundTask[] = [];

  /** Add a task after those that it gives work to, so that it stops before them. */
  add<Task extends BackgroundTask>(task: Task): Task {
    this.tasks.push(task);
    return task;
  }

  async start(): Promise<void> {
    for (const task of this.tasks) await task.start?.();
  }

  /** Stops the tasks one by one, the newest first. If one fails, it stops the others and then rejects with that error. */
  async stop(): Promise<void> {
    const errors: unknown[] = [];
    for (const task of [...this.tasks].reverse()) {
      try {
        await task.stop();
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}
