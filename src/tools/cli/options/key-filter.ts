/** The option `--filter` of the commands that list, count or watch keys. */
import { WildcardFilter } from '../../../protocol/wire/index.js';
import { type Arguments, optionalStringArg } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const withFilter = (parser: Argv): Argv =>
  parser.option('filter', {
    type: 'string',
    requiresArg: true,
    describe: "Only keys that match a NATS pattern, such as 'orders.*.open' or 'orders.>'; spaces separate several",
  });

/** Throws for an invalid pattern. */
export function filterOf(args: Arguments): WildcardFilter | undefined {
  const text = optionalStringArg(args, 'filter');
  return text === undefined ? undefined : WildcardFilter.parse(text.trim().replace(/ +/g, ' '));
}

/** The option of a scan or a count. */
export function filterOption(args: Arguments): { readonly filter?: readonly string[] } {
  const filter = filterOf(args);
  return filter === undefined ? {} : { filter: filter.patterns };
}
