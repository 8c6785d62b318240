/** The `--watch` option: prints a command's output once or repeatedly. */

import { failoverCodes, hasCode } from '../../../base/index.js';
import { refreshMs, refreshUntilInterrupted } from '../../terminal/index.js';
import { flag } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

export const watchOption = flag('Refresh every second, until Ctrl-C', { alias: 'w' });

export type RefreshableView<T> = {
  readonly load: (timeoutMs: number) => Promise<T>;
  /** Formats the result as text. */
  readonly render: (result: T) => string;
  /** Returns the data for JSON output. */
  readonly toJson: (result: T) => unknown;
};

/** Fetches and prints the result once, and returns it. */
export async function printOnce<T>(context: Context, { load, render, toJson }: RefreshableView<T>): Promise<T> {
  const result = await load(context.timeoutMs);
  await context.print(toJson(result), () => render(result));
  return result;
}

/**
 * Prints the result until Ctrl-C. A transient error, such as a missing manager, is displayed instead of ending the
 * command, so that the user sees the recovery.
 */
export function printRepeatedly<T>(context: Context, { load, render, toJson }: RefreshableView<T>): Promise<void> {
  const isJson = context.wantsJson;
  const nextFrame = async (): Promise<string> => {
    try {
      const result = await load(Math.min(refreshMs, context.timeoutMs));
      return isJson ? `${JSON.stringify(toJson(result))}\n` : render(result);
    } catch (error) {
      if (!hasCode(error, failoverCodes)) throw error;
      const { code, message, happened } = error;
      return isJson ? `${JSON.stringify({ error: { code, message, happened } })}\n` : `${code}: ${message}\n`;
    }
  };
  return refreshUntilInterrupted(context, nextFrame, { showsTimestamp: !isJson });
}
