/** Structured logging as a port. Variable data goes in `fields`, and `message` is constant text. */
export type LogMethod = (fields: Readonly<Record<string, unknown>>, message: string) => void;

export type Logger = {
  readonly debug: LogMethod;
  readonly info: LogMethod;
  readonly warn: LogMethod;
  readonly error: LogMethod;
};

const maxExpectedWaitMs = 30_000;

/** The level at which to log a wait for other nodes. Nodes start in any order, so only a long wait is a warning. */
export const waitLogLevel = (waitedMs: number): 'info' | 'warn' => (waitedMs < maxExpectedWaitMs ? 'info' : 'warn');
