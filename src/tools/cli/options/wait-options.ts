/** The `--wait` and `--wait-timeout` options of admin commands. */
import { parseDuration } from '../../../base/text/index.js';
import type { Arguments } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const withWaitOptions = (parser: Argv, describe: string): Argv =>
  parser.option('wait', { type: 'boolean', describe }).option('wait-timeout', {
    type: 'string',
    requiresArg: true,
    describe: 'Like --wait, with a maximum time [default: no limit]',
  });

/** Returns undefined if the user did not ask to wait. */
export function parseWaitOptions(args: Arguments): { readonly timeoutMs: number | undefined } | undefined {
  const timeout = args.waitTimeout;
  if (timeout !== undefined) return { timeoutMs: parseDuration(String(timeout)) };
  return args.wait === true ? { timeoutMs: undefined } : undefined;
}
