/** Structured logging as a port. Variable data goes in `fields`, and `message` is constant text. */
export type LogMethod = (fields: Readonly<Record<string, unknown>>, message: string) => void;

export type Logger = {
  readonly debug: LogMethod;
  readonly info: LogMethod;
  readonly warn: LogMethod;
  readonly error: LogMethod;
};
