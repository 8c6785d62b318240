/** Streaming printers for scan results, one per output format. Except in JSON, each sibling gets its own line. */
import type { ScanItem } from '../../../client/core/index.js';
import { colorsFor, GrowingList, GrowingTable } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import type { Output } from '../frame/outputs.js';
import { keyFields, valueFields } from './key-options.js';
import { siblingFields } from './merging-options.js';
import { shownKey, shownRevision, shownValue } from './shown.js';

export type ItemPrinter = {
  /** Adds an item and returns the text that can be printed now. */
  add(item: ScanItem): string;
  /** Returns the remaining text after the last item. */
  end(): string;
  /** Returns the remaining text when the scan was interrupted or failed. */
  breakOff(): string;
};

function rawPrinter(context: Context, keysOnly: boolean): ItemPrinter {
  const line = (key: Buffer, value: Buffer): string =>
    keysOnly ? `${context.keyText(key)}\n` : `${context.keyText(key)}\t${context.valueText(value)}\n`;
  const add = ({ key, value, siblings }: ScanItem): string =>
    siblings === undefined ? line(key, value) : siblings.map((each) => line(key, each)).join('');
  return { add, end: () => '', breakOff: () => '' };
}

/** An interrupted list gets no closing bracket, so that no program mistakes it for a complete one. */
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
