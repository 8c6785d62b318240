/** kvctl txn: runs an atomic if/then/else transaction. */

import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../../base/index.js';
import {
  type TransactionOutcome,
  type TransactionResult,
  transactionOpNames,
} from '../../../../protocol/calls/index.js';
import { exitCodes } from '../../../terminal/index.js';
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

function resultText(context: Context, { op, found, value, number, bytes }: TransactionOutcome): string {
  if (value !== undefined) return formatValueCell(context, value);
  if (number !== undefined) return String(number);
  if (bytes !== undefined) return `${bytes} bytes`;
  if (op === 'put') return 'stored';
  if (!found) return 'no such key';
  return op === 'delete' ? 'removed' : 'found';
}

/** Whether a key that exists after the transaction has no revision in the result. */
const lacksRevision = ({ op, found, revision }: TransactionOutcome): boolean =>
  revision === undefined && op !== 'get' && op !== 'delete' && (op !== 'touch' || found);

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
    resultText(context, result),
  ]);
  await context.print(
    { succeeded, results: results.map(jsonItemOf) },
    rows.length === 0 ? verdict : verdict + context.table(columns, rows),
  );
  if (context.io.out.isTTY === true && results.some(lacksRevision))
    context.remark(
      `REVISION is - for a write outside the shard that decided the transaction. \`kvctl get KEY${context.typedBucketOption} -o json\` shows it\n`,
    );
}

async function readInput(context: Context, file: string | undefined): Promise<Buffer> {
  if (file === undefined || file === '-') return context.readInput();
  return readFile(file).catch((cause: unknown) => {
    throw new RingraftError('BAD_REQUEST', `cannot read ${file}: ${messageOf(cause)}`, { cause });
  });
}

const syntaxHelp = `A transaction has up to three parts, separated by one empty line: the comparisons, the operations \
to run if all comparisons are true, and the operations to run otherwise. A line "else" may begin the \
third part instead, which allows an empty second part. Without comparisons, give only operations.

Comparisons, one per line:
  revision(KEY), value(KEY) or number(KEY), then = != < <= > or >=, then an operand.
  A missing key has revision 0. As in etcdctl, mod means revision, and create(KEY) = 0 tests that \
the key does not exist.

Operations, one per line:
  get KEY, put KEY VALUE, del KEY, incr KEY [BY], append KEY VALUE, touch KEY
  put, incr, append and touch accept --ttl, and touch without it removes the TTL. The first three \
also accept --keep-ttl, and put --keep-lifetime. Every write accepts --absent or --revision N.

A line that ends with --bucket NAME uses a key of that bucket, and one that begins with # is a \
comment. Quote a key or value that contains spaces, or begins with a quote, a sign or two dashes: \
"..." has the escapes of JSON, and '...' has none. Input that begins with { is read as the JSON of \
a kv.txn request. Ambiguous input is refused with its line number, and nothing is sent.

Exit code 4 if a comparison is false and there is no else part, or if a write's condition fails.`;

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
    [
      "printf 'value(state) = idle\\n\\nput state busy\\nelse\\nget state\\n' | kvctl txn",
      'change a value, or show it',
    ],
    ["printf 'put a 1\\nput b 2\\n' | kvctl txn", 'write both keys or neither'],
  ],
  epilogue: syntaxHelp,
  async run(context, args) {
    const text = decodeInput(await readInput(context, args.file));
    const parsers = {
      key: (token: string) => context.parseKey(token),
      value: (token: string) => context.parseValue(token),
    };
    const isJson = /^\s*\{/.test(text);
    const parsed = isJson
      ? parseJsonTransaction(text)
      : { request: parseTextTransaction(text, parsers), requestId: undefined };
    const requestId = args.requestId ?? parsed.requestId;
    if (parsed.requestId !== undefined && parsed.requestId !== requestId) {
      throw new RingraftError('BAD_REQUEST', '--request-id differs from the requestId of the JSON. Give only one');
    }
    const client = await context.connectWriter();
    const { request } = parsed;
    const options = { timeoutMs: context.timeoutMs, ...(requestId === undefined ? {} : { requestId }) };
    const result = await client.transact(context.args.bucket, request, options);
    const hasElse = (request.else?.length ?? 0) > 0;
    await printResult(context, result, hasElse);
    return result.succeeded || hasElse ? exitCodes.ok : exitCodes.conflict;
  },
});
