/**
 * Generates the table rows for single-key operations in docs/api.md. `scripts/build-operation-tables.mjs` writes them.
 */
import { type AnswerBody, type OperationDescription, operations, type ResultKind } from './catalogue.js';

const operationEntries = Object.entries<OperationDescription>(operations);

const responseBodyDocs: Readonly<Record<AnswerBody, string>> = {
  value: 'the value',
  found: '`true` or `false`',
  ttlMs: 'the remaining TTL in milliseconds; `-1`: no TTL',
  number: 'the new number as decimal text',
  members: 'a JSON list',
  versions: 'a JSON list',
  keys: 'a JSON list of the keys',
};

const subjectRequestRow = ([
  name,
  { about: summary, taken: requestBodyText = 'empty', answerBody: responseBody },
]: (typeof operationEntries)[number]): string => {
  const responseBodyText = responseBody === undefined ? 'empty' : responseBodyDocs[responseBody];
  return `| \`kv.${name}.<bucket>.<key>\` | ${summary} | ${requestBodyText} | ${responseBodyText} |`;
};

const resultFieldDocs: Readonly<Record<ResultKind, string>> = {
  value: '`value`, `revision`, *read metadata*',
  facts: '`revision`, *read metadata*',
  revision: '`revision`',
  found: '`found`, `revision`',
  number: '`value`: a number (in protobuf `number`), `revision`',
  length: '`bytes`, `revision`',
  oldValue: '`value`, `revision`',
  members: '`members`, *read metadata*, *quorum metadata*',
  membership: '`found`, *read metadata*, *quorum metadata*',
  versions: '`versions`, `more`, `revision`, *read metadata*',
  done: '*quorum metadata*',
  lease: '`leftMs`, `grantedMs`, `keyCount`, `keys` (as many as fit), `revision`',
};

/** The request fields of a lease operation, besides the lease name. */
function leaseFields({ access, hasNoTimeToLive }: OperationDescription): readonly string[] {
  if (access === 'read') return ['`timeoutMs`'];
  return hasNoTimeToLive === true ? ['`expectedRevision`', '`timeoutMs`'] : ['`ttlMs`', '`requestId`', '`timeoutMs`'];
}

function requestFieldsText(description: OperationDescription): string {
  const {
    access,
    takes: argumentKind,
    condition,
    hasNoTimeToLive,
    readsVersions,
    mayPurge,
    isOfLease: isLeaseOperation,
    mayHang: canAttachLease,
  } = description;
  const fields = ['`key`'];
  if (readsVersions === true) fields.push('`atRevision`');
  if (mayPurge === true) fields.push('`purge`');
  if (argumentKind !== undefined && argumentKind !== 'amount') fields.push(`\`${argumentKind}\``);
  if (canAttachLease === true) fields.push('`lease`', '`leaseRevision`');
  if (argumentKind === 'amount') fields.push('`by` (default 1)');
  if (description.mayKeepTtl === true) fields.push('`keepTtl`');
  if (isLeaseOperation === true) return `${[...fields, ...leaseFields(description)].join(', ')}`;
  if (access === 'read') return `${fields.join(', ')}; *read options*`;
  if (condition === 'needed') fields.push('*one of the conditions*');
  const options = hasNoTimeToLive === true ? '*write options* except `ttlMs`' : '*write options*';
  return `${fields.join(', ')}; ${options}${condition === undefined ? ', *one of the conditions*' : ''}`;
}

function responseFieldsText({
  tells: resultKind,
  answerBody: responseBody,
  tellsOfMissingKeys: allowsMissingKey,
}: OperationDescription): string {
  if (responseBody === 'ttlMs') return `\`ttlMs\` (-1: no TTL), ${resultFieldDocs[resultKind]}`;
  const hasFoundField = resultKind === 'facts' && allowsMissingKey === true;
  return hasFoundField ? `\`found\`; if it is true, ${resultFieldDocs[resultKind]}` : resultFieldDocs[resultKind];
}

const fieldsRow = ([name, description]: (typeof operationEntries)[number]): string =>
  `| ${name} | ${requestFieldsText(description)} | ${responseFieldsText(description)} |`;

const isOperationRow = (row: string, rowPrefixOf: (name: string) => string): boolean =>
  operationEntries.some(([name]) => row.startsWith(rowPrefixOf(name)));

/** Replaces the existing operation rows with `rows`, at the position of the first one. */
function replaceRows(
  lines: readonly string[],
  rowPrefixOf: (name: string) => string,
  rows: readonly string[],
): string[] {
  const firstRowIndex = lines.findIndex((line) => isOperationRow(line, rowPrefixOf));
  const nonOperationLines = (from: number, to?: number): readonly string[] =>
    lines.slice(from, to).filter((line) => !isOperationRow(line, rowPrefixOf));
  return [...nonOperationLines(0, firstRowIndex), ...rows, ...nonOperationLines(firstRowIndex)];
}

/** Returns the page with up-to-date rows. */
export function withOperationTables(page: string): string {
  const lines = replaceRows(
    page.split('\n'),
    (name) => `| \`kv.${name}.<bucket>.<key>\` |`,
    operationEntries.map(subjectRequestRow),
  );
  return replaceRows(lines, (name) => `| ${name} | `, operationEntries.map(fieldsRow)).join('\n');
}
