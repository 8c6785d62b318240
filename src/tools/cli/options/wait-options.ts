/** The `--wait` and `--wait-timeout` options of admin commands. */
import { type Arguments, flag, option } from '../frame/arguments.js';
import { durationMs } from './parsers.js';

export const waitOptions = (describe: string) => ({
  wait: flag(describe),
  waitTimeout: option('Like --wait, with a maximum time [default: no limit]', { parse: durationMs }),
});

/** Returns undefined if the user did not ask to wait. */
export const parseWaitOptions = ({
  wait,
  waitTimeout,
}: Arguments<ReturnType<typeof waitOptions>>): { readonly timeoutMs: number | undefined } | undefined =>
  wait || waitTimeout !== undefined ? { timeoutMs: waitTimeout } : undefined;
