/** Streaming printers for scan results, one per output format. Except in JSON, each sibling gets its own line. */
import type { ScanItem } from '../../../../protocol/calls/index.js';
import { colorsFor, StreamingJsonArray, StreamingTable } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';
import type { OutputFormat } from '../../frame/global-options.js';
import { keyFields, valueFields } from '../../options/key-options.js';
import { siblingFields } from '../../options/leaderless-options.js';
import { formatKeyCell, formatRevisionCell, formatValueCell, isTruncatedInCell } from '../../output/table-cells.js';

export type ItemPrinter = {
  /** Adds an item and returns the text that can be printed now. */
  add(item: ScanItem): string;
  /** Returns the remaining text after the last item. */
  end(): string;
  /** Returns the remaining text when the scan was interrupted or failed. */
  abort(): string;
  /** Says on standard error what the output has left out. Call it after the remaining text is written. */
  remark?(): void;
};

function rawPrinter(context: Context, keysOnly: boolean): ItemPrinter {
  const formatLine = (key: Buffer, value: Buffer): string =>
    keysOnly ? `${context.keyText(key)}\n` : `${context.keyText(key)}\t${context.valueText(value)}\n`;
  const add = ({ key, value, siblings }: ScanItem): string =>
    siblings === undefined ? formatLine(key, value) : siblings.map((sibling) => formatLine(key, sibling)).join('');
  return { add, end: () => '', abort: () => '' };
}

/** An interrupted list gets no closing bracket, so that no program mistakes it for a complete one. */
function jsonPrinter(keysOnly: boolean): ItemPrinter {
  const list = new StreamingJsonArray();
  return {
    add: ({ key, value, revision, siblings }) =>
      list.add({
        ...keyFields(key),
        ...(keysOnly ? {} : valueFields(value)),
        ...siblingFields(siblings),
        ...(revision === 0 ? {} : { revision }),
      }),
    end: () => list.end(),
    abort: () => '',
  };
}

function tablePrinter(context: Context, keysOnly: boolean): ItemPrinter {
  const { out, env } = context.io;
  const columns = [{ name: 'KEY' }, { name: 'REVISION', right: true }, ...(keysOnly ? [] : [{ name: 'VALUE' }])];
  const table = new StreamingTable(columns, colorsFor(out, env));
  let isEmpty = true;
  let hasTruncated = false;
  const end = (): string => (isEmpty ? '' : table.end());
  return {
    add(item) {
      isEmpty = false;
      const leadingCells = [formatKeyCell(context, item.key), formatRevisionCell(item)];
      if (keysOnly) return table.add(leadingCells);
      const { value, siblings = [value] } = item;
      hasTruncated ||= siblings.some((sibling) => isTruncatedInCell(context, sibling));
      return siblings.map((sibling) => table.add([...leadingCells, formatValueCell(context, sibling)])).join('');
    },
    end,
    abort: end,
    remark() {
      if (hasTruncated) context.remark('long values are truncated; -o raw or -o json prints them in full\n');
    },
  };
}

export function itemPrinter(context: Context, output: OutputFormat, keysOnly: boolean): ItemPrinter {
  if (output === 'raw') return rawPrinter(context, keysOnly);
  return output === 'json' ? jsonPrinter(keysOnly) : tablePrinter(context, keysOnly);
}
