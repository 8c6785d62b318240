/** The option `--filter` of the commands that list, count or watch keys. */
import { WildcardFilter } from '../../../protocol/wire/index.js';
import { option } from '../frame/arguments.js';

export const filterOption = option(
  "Only keys that match a NATS pattern, such as 'orders.*.open' or 'orders.>'; spaces separate several",
  {
    repetitionAdvice: 'Separate several patterns with spaces',
    parse: (text) => WildcardFilter.parse(text.trim().replace(/ +/g, ' ')),
  },
);

/** The option of a scan or a count. */
export const filterOptionOf = (filter: WildcardFilter | undefined): { readonly filter?: readonly string[] } =>
  filter === undefined ? {} : { filter: filter.patterns };
