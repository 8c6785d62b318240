/** --watch: what a command shows, once or again and again. */
import { isPassing } from '../../../client/admin/index.js';
import { json, refreshMs, repeat, write } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

export const watchOption = (parser: Argv): Argv =>
  parser.option('watch', { alias: 'w', type: 'boolean', describe: 'Again every second, until Ctrl-C' });

export type Watched<T> = {
  readonly look: (timeoutMs: number) => Promise<T>;
  /** What is shown of it, for people. */
  readonly draw: (found: T) => string;
  /** What of it is printed for a program. */
  readonly data: (found: T) => unknown;
};

/** Once. What was found. */
export async function show<T>({ io, args, timeoutMs }: Context, { look, draw, data }: Watched<T>): Promise<T> {
  const found = await look(timeoutMs);
  await write(io.out, args.output === 'json' ? json(data(found)) : draw(found));
  return found;
}

/** A cluster without a manager for a moment is shown as such: whoever watches wants to see it come back. */
export function watch<T>(context: Context, { look, draw, data }: Watched<T>): Promise<void> {
  const isJson = context.args.output === 'json';
  const next = async (): Promise<string> => {
    try {
      const found = await look(Math.min(refreshMs, context.timeoutMs));
      return isJson ? `${JSON.stringify(data(found))}\n` : draw(found);
    } catch (error) {
      if (!isPassing(error)) throw error;
      const { code, message, happened } = error;
      return isJson ? `${JSON.stringify({ error: { code, message, happened } })}\n` : `${code}: ${message}\n`;
    }
  };
  return repeat(context, next, { isDated: !isJson });
}
