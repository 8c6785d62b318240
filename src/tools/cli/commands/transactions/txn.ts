/** kvctl txn: runs an atomic if/then/else transaction. */

import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../../base/index.js';
import { type TransactionOutcome, type TransactionResult, transactionOpNames } from '../../../../client/core/index.js';
import { exitCodes, readAll } from '../../../terminal/index.js';
import { optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { keyFields, valueFields } from '../../options/key-options.js';
import { requestIdOption } from '../../options/request-flags.js';
import { formatKeyCell, formatValueCell } from '../../output/table-cells.js';
import { parseJsonTransaction } from './transaction-json.js';
import { decodeInput, parseTextTransaction } from './transaction-text.js';

const operationName = (op: TransactionOutcome['op']): string =>
  [...transactionOpNames].find(([, method]) => method === op)?.[0] ?? op;

const jsonItemOf = ({ key, value, op, bucket: _bucket, ...metadata }: TransactionOutcome): object => ({
  op: operationName(op),
  ...keyFields(key),
  ...(value === undefined ? {} : valueFields(value)),
  ...metadata,
});

function resultText({ op, found, value, number, bytes }: TransactionOutcome): string {
  if (value !== undefined) return formatValueCell(value);
  if (number !== undefined) return String(number);
  if (bytes !== undefined) return `${bytes} bytes`;
  if (op === 'put') return 'stored';
  if (!found) return 'no such key';
  return op === 'delete' ? 'removed' : 'found';
}

async function printResult(
  context: Context,
  { succeeded, results }: TransactionResult,
  hasElse: boolean,
): Promise<void> {
  const effect = hasElse ? 'the else part ran' : 'nothing was changed';
  const verdict = succeeded ? 'succeeded\n' : `a comparison is false, so ${effect}\n`;
  const columns = [{ name: 'OPERATION' }, { name: 'KEY' }, { name: 'REVISION', right: true }, { name: 'RESULT' }];
  const rows = results.map((result) => [
    operationName(result.op),
    formatKeyCell(context, result.key),
    result.revision ?? '-',
    resultText(result),
  ]);
  await context.print(
    { succeeded, results: results.map(jsonItemOf) },
    rows.length === 0 ? verdict : verdict + context.table(columns, rows),
  );
}

async function readInput(context: Context, file: string | undefined): Promise<Buffer> {
  if (file === undefined || file === '-') return readAll(context.io.in);
  return readFile(file).catch((cause: unknown) => {
    throw new RingraftError('BAD_REQUEST', `cannot read ${file}: ${messageOf(cause)}`, { cause });
  });
}

export const txn = defineCommand({
  name: 'txn',
  describe: 'Run an atomic if/then/else transaction',
  takesData: true,
  args: {
    file: optionalOperand('File with the transaction, as text or JSON [default: standard input]'),
    requestId: requestIdOption,
  },
  examples: [
    ["printf 'number(stock) > 0\\n\\nincr stock -1\\nincr sold\\n' | kvctl txn", 'sell one item if it is in stock'],
    ["printf 'put a 1\\nput b 2\\n' | kvctl txn", 'write both keys or neither'],
  ],
  epilogue:
    'A transaction has three parts, separated by empty lines: the comparisons, the operations to run\n' +
    'if all comparisons are true, and the operations to run otherwise. A line `else` may start the third.\n' +
    'Comparisons: revision(KEY), value(KEY) or number(KEY), then = != < <= > >= and an operand.\n' +
    'A missing key has revision 0.\n' +
    'Operations: get KEY, put KEY VALUE, del KEY, incr KEY [BY], append KEY VALUE, touch KEY.\n' +
    'put, incr, append and touch accept --ttl. Every write accepts --absent or --revision N.\n' +
    'A line that ends with --bucket NAME uses a key of that bucket. Quote text that contains spaces.\n' +
    'Exit code 4 if a comparison fails and there is no else part, or if the condition of a write fails.',
  async run(context, args) {
    const text = decodeInput(await readInput(context, args.file));
    const warn = (message: string): void => context.warn(message);
    const parsers = {
      warn,
      key: (token: string) => context.parseKey(token),
      value: (token: string) => context.parseValue(token),
    };
    const isJson = /^\s*\{/.test(text);
    const parsed = isJson
      ? parseJsonTransaction(text, warn)
      : { request: parseTextTransaction(text, parsers), requestId: undefined };
    const requestId = args.requestId ?? parsed.requestId;
    if (parsed.requestId !== undefined && parsed.requestId !== requestId) {
      warn('--request-id overrides the requestId of the JSON');
    }
    const client = await context.connectKeyClient();
    const { request } = parsed;
    const options = { timeoutMs: context.timeoutMs, ...(requestId === undefined ? {} : { requestId }) };
    const result = await client.transact(context.args.bucket, request, options);
    const hasElse = (request.else?.length ?? 0) > 0;
    await printResult(context, result, hasElse);
    return result.succeeded || hasElse ? exitCodes.ok : exitCodes.conflict;
  },
});
