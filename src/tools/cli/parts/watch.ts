/** The `--watch` option: prints a command's output once or repeatedly. */

import { failoverCodes, hasCode } from '../../../base/index.js';
import { json, refreshMs, repeat, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

export const watchOption = (parser: Argv): Argv =>
  parser.option('watch', { alias: 'w', type: 'boolean', describe: 'Refresh every second, until Ctrl-C' });

export type Watched<T> = {
  readonly look: (timeoutMs: number) => Promise<T>;
  /** Formats the result as text. */
  readonly draw: (found: T) => string;
  /** Returns the data for JSON output. */
  readonly data: (found: T) => unknown;
};

/** Fetches and prints the result once, and returns it. */
export async function show<T>({ io, args, timeoutMs }: Context, { look, draw, data }: Watched<T>): Promise<T> {
  const found = await look(timeoutMs);
  await write(io.out, args.output === 'json' ? json(data(found)) : draw(found));
  return found;
}

/**
 * Prints the result until Ctrl-C. A transient error, such as a missing manager, is displayed instead of ending the
 * command, so that the user sees the recovery.
 */
export function watch<T>(context: Context, { look, draw, data }: Watched<T>): Promise<void> {
  const isJson = context.args.output === 'json';
  const next = async (): Promise<string> => {
    try {
      const found = await look(Math.min(refreshMs, context.timeoutMs));
      return isJson ? `${JSON.stringify(data(found))}\n` : draw(found);
    } catch (error) {
      if (!hasCode(error, failoverCodes)) throw error;
      const { code, message, happened } = error;
      return isJson ? `${JSON.stringify({ error: { code, message, happened } })}\n` : `${code}: ${message}\n`;
    }
  };
  return repeat(context, next, { isDated: !isJson });
}
