/**
 * Generates the table rows for single-key operations in docs/api.md. `npm run generate` writes them.
 */

import {
  type CatalogueEntry,
  type OperationName,
  operations,
  type ResponseBody,
  type ResultKind,
} from './catalogue.js';
import { requestOptionsOf } from './request-options.js';

const operationEntries = Object.entries<CatalogueEntry>(operations);

const responseBodyDocs: Readonly<Record<ResponseBody, string>> = {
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
  { summary, argumentSummary: requestBodyText = 'empty', responseBody },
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
function leaseFields(access: CatalogueEntry['access'], takesTtl: boolean): readonly string[] {
  if (access === 'read') return ['`timeoutMs`'];
  return takesTtl ? ['`ttlMs`', '`requestId`', '`timeoutMs`'] : ['`expectedRevision`', '`timeoutMs`'];
}

function requestFieldsText(name: OperationName): string {
  const { access, argument, condition, isLeaseOperation }: CatalogueEntry = operations[name];
  const options = requestOptionsOf(name);
  const refusedFields = options.filter(({ refusedBy }) => refusedBy?.includes(name)).map(({ field }) => `\`${field}\``);
  const fields = ['`key`'];
  if (argument !== undefined) fields.push(argument === 'amount' ? '`by` (default 1)' : `\`${argument}\``);
  for (const { operations: scope, field } of options)
    if (typeof scope !== 'string' && field !== undefined) fields.push(`\`${field}\``);
  if (isLeaseOperation === true) return [...fields, ...leaseFields(access, refusedFields.length === 0)].join(', ');
  if (access === 'read') return `${fields.join(', ')}; *read options*`;
  if (condition === 'needed') fields.push('*one of the conditions*');
  const exceptions = refusedFields.length === 0 ? '' : ` except ${refusedFields.join(', ')}`;
  const conditions = condition === undefined ? ', *one of the conditions*' : '';
  return `${fields.join(', ')}; *write options*${exceptions}${conditions}`;
}

function responseFieldsText({ result: resultKind, responseBody, allowsMissingKey }: CatalogueEntry): string {
  if (responseBody === 'ttlMs') return `\`ttlMs\` (-1: no TTL), ${resultFieldDocs[resultKind]}`;
  const hasFoundField = resultKind === 'facts' && allowsMissingKey === true;
  return hasFoundField ? `\`found\`; if it is true, ${resultFieldDocs[resultKind]}` : resultFieldDocs[resultKind];
}

const fieldsRow = ([name, description]: (typeof operationEntries)[number]): string =>
  `| ${name} | ${requestFieldsText(name as OperationName)} | ${responseFieldsText(description)} |`;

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
