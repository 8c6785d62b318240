/** The items of a scan in each form, printed as they come. Values that stand side by side have a line each. */
import type { ScanItem } from '../../../client/direct/index.js';
import { colorsFor, GrowingList, GrowingTable } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import type { Output } from '../frame/outputs.js';
import { keyFields, valueFields } from './key-options.js';
import { siblingFields } from './merging-options.js';
import { shownKey, shownRevision, shownValue } from './shown.js';

export type ItemPrinter = {
  /** What can be printed now. */
  add(item: ScanItem): string;
  /** What is left to print when all items were added. */
  end(): string;
  /** The same, when there would have been more. */
  breakOff(): string;
};

function rawPrinter(context: Context, keysOnly: boolean): ItemPrinter {
  const line = (key: Buffer, value: Buffer): string =>
    keysOnly ? `${context.keyText(key)}\n` : `${context.keyText(key)}\t${context.valueText(value)}\n`;
  const add = ({ key, value, siblings }: ScanItem): string =>
    siblings === undefined ? line(key, value) : siblings.map((each) => line(key, each)).join('');
  return { add, end: () => '', breakOff: () => '' };
}

/** A list that was broken off has no end, so that no program takes it for a whole one. */
function jsonPrinter(keysOnly: boolean): ItemPrinter {
  const list = new GrowingList();
  return {
    add: ({ key, value, revision, siblings }) =>
      list.add({
        ...keyFields(key),
        ...(keysOnly ? {} : valueFields(value)),
        ...siblingFields(siblings),
        ...(revision === 0 ? {} : { revision }),
      }),
    end: () => list.end(),
    breakOff: () => '',
  };
}

function tablePrinter(context: Context, keysOnly: boolean): ItemPrinter {
  const { out, env } = context.io;
  const columns = [{ name: 'KEY' }, { name: 'REVISION', right: true }, ...(keysOnly ? [] : [{ name: 'VALUE' }])];
  const table = new GrowingTable(columns, colorsFor(out, env));
  let isEmpty = true;
  const end = (): string => (isEmpty ? '' : table.end());
  return {
    add(item) {
      isEmpty = false;
      const facts = [shownKey(context, item.key), shownRevision(item)];
      if (keysOnly) return table.add(facts);
      const { value, siblings = [value] } = item;
      return siblings.map((each) => table.add([...facts, shownValue(each)])).join('');
    },
    end,
    breakOff: end,
  };
}

export function itemPrinter(context: Context, output: Output, keysOnly: boolean): ItemPrinter {
  if (output === 'raw') return rawPrinter(context, keysOnly);
  return output === 'json' ? jsonPrinter(keysOnly) : tablePrinter(context, keysOnly);
}
