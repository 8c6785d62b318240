/**
 * Goal: docs/errors.md, docs/api.md and docs/internals/protocol.md match the code.
 * Method: tables and protobuf blocks are compared with the sources, in both directions.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { errorCodes, RingraftError } from '../../../../src/base/index.js';
import { defaultLimits } from '../../../../src/gateway/api/admission/admission.js';
import { endpoints } from '../../../../src/gateway/api/endpoints.js';
import { maxScanLimit } from '../../../../src/gateway/api/ranges/scan.js';
import { statusOf } from '../../../../src/gateway/api/responses/status-codes.js';
import { maxSequenceWindowSize } from '../../../../src/protocol/calls/resending/open-sequences.js';
import { headersByField, withOperationTables } from '../../../../src/protocol/operations/index.js';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import { maxHeaderBytes } from '../../../../src/protocol/transport/index.js';
import {
  codeNumber,
  errorHeaders,
  maxPublicBatchOperations,
  responseHeaders,
} from '../../../../src/protocol/wire/index.js';
import { exitCodeOf } from '../../../../src/tools/terminal/exit-codes.js';

const read = (...path: string[]): string => readFileSync(join(process.cwd(), ...path), 'utf8');
const errors = read('docs', 'errors.md');
const api = read('docs', 'api.md');
const protocol = read('docs', 'internals', 'protocol.md');

/** The columns: code, meaning, happened, whether to retry, what to do, exit code, status. */
const errorRows = [...errors.matchAll(/^\| <a id="(\w+)"><\/a>([A-Z_]+) \| (.+) \|$/gm)].map(
  ([, anchor = '', code = '', facts = '']) => ({ anchor, code, facts: facts.split(' | ') }),
);

test('docs/errors.md has one row per code, in source order', (t) => {
  t.deepEqual(
    errorRows.map(({ code }) => code),
    [...errorCodes],
  );
});

test('every error of docs/errors.md has all its facts, and statuses and exit codes are the real ones', (t) => {
  for (const [at, code] of errorCodes.entries()) {
    const { anchor, facts } = errorRows[at] ?? { anchor: '', facts: [] };
    const [meaning, happened, mayTryAgain, whatToDo, exitCode, status] = facts;
    t.is(facts.length, 6, code);
    t.is(anchor, code.toLowerCase());
    for (const fact of [meaning, mayTryAgain, whatToDo]) t.regex(fact ?? '', /\w/, code);
    t.regex(happened ?? '', /^`(no|unknown)`$/, code);
    t.is(/^(yes|a read)/.test(mayTryAgain ?? ''), new RingraftError(code, '').mayRetry, code);
    t.is(exitCode, String(exitCodeOf(new RingraftError(code, ''))), code);
    t.is(status, String(statusOf(code)), code);
  }
});

test('docs/internals/protocol.md numbers the codes as the wire does', (t) => {
  for (const code of errorCodes) t.regex(protocol, new RegExp(`\\| ${codeNumber(code)} \\| ${code} \\|`), code);
});

/** Messages and enums by name, without comments and whitespace. */
function definitions(text: string): Map<string, string> {
  const plain = text.replaceAll(/\/\/.*$/gm, '').replaceAll(/\s+/g, ' ');
  return new Map(
    [...plain.matchAll(/(?:message|enum) (\w+) \{([^}]*)\}/g)].map(([, name = '', body = '']) => [name, body.trim()]),
  );
}

const describedIn = (page: string): Map<string, string> =>
  definitions([...page.matchAll(/```proto\n([\s\S]*?)```/g)].map(([, block]) => block).join('\n'));

test('docs/api.md links to the schema itself, which the package ships', (t) => {
  const path = 'src/protocol/proto/service.proto';
  t.true(api.includes(`](../${path})`));
  t.is(describedIn(api).size, 0);
  t.true((JSON.parse(read('package.json')) as { files: string[] }).files.includes(path));
});

test('docs/internals/protocol.md names only messages, fields and constants that the schema has', (t) => {
  const schemaText = ['kv.proto', 'raft.proto'].map((file) => read('src', 'protocol', 'proto', file)).join('\n');
  const schema = new Set(schemaText.match(/\w+/g));
  const names =
    protocol.match(/(?<=`)(?:(?:[A-Z][a-z]+){2,}|[a-z]+(?:_[a-z]+)+|(?:OPERATION|STEP|TRANSACTION)_\w+)(?=`)/g) ?? [];
  const namedElsewhere = ['max_payload', 'allow_responses', 'for_site'];
  t.true(names.length > 30);
  t.deepEqual(
    names.filter((name) => !schema.has(name) && !namedElsewhere.includes(name)),
    [],
  );
});

test('docs/api.md has every endpoint in every form, and the actual limits', (t) => {
  for (const { name, raw } of endpoints) {
    if (raw !== undefined) t.regex(api, new RegExp(`^\\| \`kv\\.${name}\\.<bucket>\\.<key`, 'm'), name);
    t.regex(api, new RegExp(`^\\| ${name} \\| .+ \\| .+ \\|$`, 'm'), name);
  }
  const { maxRequests, maxBytes } = defaultLimits;
  const limits = readFileSync('tests/support/limits/internal-limits.md', 'utf8');
  t.true(limits.includes(`| API requests in progress | ${maxRequests.toLocaleString('en-US')}`));
  t.true(limits.includes(`| bytes of API requests in progress | ${maxBytes / 2 ** 20} MiB`));
  t.true(api.includes(`up to ${maxPublicBatchOperations} requests as above`));
  t.true(api.includes(`headers of more than ${maxHeaderBytes} bytes`));
  t.true(api.includes(`1 to ${maxScanLimit}, default 100`));
});

test('the rows about operations in docs/api.md are what npm run generate writes', (t) => {
  t.is(withOperationTables(api), api);
  t.is(withOperationTables(api.replace('| Read a value |', '| Write a value |')), api);
  t.is(withOperationTables(api.replace('| get | `key`;', '| get | `lock`;')), api);
});

test('docs/internals/protocol.md places keys where the ring does', async (t) => {
  await initHash();
  const rows = [...protocol.matchAll(/^\| `([^`]+)` \| `([0-9a-f]{8})` \|$/gm)];
  t.true(rows.length >= 6);
  for (const [, key = '', position = ''] of rows)
    t.is(ringHash(Buffer.from(key)).toString(16).padStart(8, '0'), position, key);
});

test('docs/api.md, docs/client-authors.md and the internal page on JetStream name every header', (t) => {
  const [versions = ''] =
    /^### Versions of an ordered bucket$.*?^## /ms.exec(read('docs', 'internals', 'jetstream.md')) ?? [];
  const contract = api + read('docs', 'client-authors.md') + versions;
  for (const name of [...headersByField.values(), ...[responseHeaders, errorHeaders].flatMap(Object.values)])
    t.true(contract.includes(name), name);
});

test('docs/internals/protocol.md names the bound of the window', (t) => {
  t.true(protocol.includes(`(${maxSequenceWindowSize} in the`));
});
