/**
 * Generates the table rows for single-key operations in docs/api.md. `scripts/build-operation-tables.mjs` writes them.
 */
import { type AnswerBody, type OperationDescription, operations, type ResultKind } from './catalogue.js';

const described = Object.entries<OperationDescription>(operations);

const answerBodies: Readonly<Record<AnswerBody, string>> = {
  value: 'the value',
  found: '`true` or `false`',
  ttlMs: 'the remaining TTL in milliseconds; `-1`: no TTL',
  number: 'the new number as decimal text',
  members: 'a JSON list',
  versions: 'a JSON list',
  keys: 'a JSON list of the keys',
};

const rawRow = ([name, { about, taken = 'empty', answerBody }]: (typeof described)[number]): string => {
  const bodyOut = answerBody === undefined ? 'empty' : answerBodies[answerBody];
  return `| \`kv.${name}.<bucket>.<key>\` | ${about} | ${taken} | ${bodyOut} |`;
};

const told: Readonly<Record<ResultKind, string>> = {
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

function requestOf(description: OperationDescription): string {
  const { access, takes, condition, hasNoTimeToLive, readsVersions, mayPurge, isOfLease, mayHang } = description;
  const fields = ['`key`'];
  if (readsVersions === true) fields.push('`atRevision`');
  if (mayPurge === true) fields.push('`purge`');
  if (takes !== undefined && takes !== 'amount') fields.push(`\`${takes}\``);
  if (mayHang === true) fields.push('`lease`', '`leaseRevision`');
  if (takes === 'amount') fields.push('`by` (default 1)');
  if (description.mayKeepTtl === true) fields.push('`keepTtl`');
  if (isOfLease === true) return `${[...fields, ...leaseFields(description)].join(', ')}`;
  if (access === 'read') return `${fields.join(', ')}; *read options*`;
  if (condition === 'needed') fields.push('*one of the conditions*');
  const options = hasNoTimeToLive === true ? '*write options* except `ttlMs`' : '*write options*';
  return `${fields.join(', ')}; ${options}${condition === undefined ? ', *one of the conditions*' : ''}`;
}

function answerOf({ tells, answerBody, tellsOfMissingKeys }: OperationDescription): string {
  if (answerBody === 'ttlMs') return `\`ttlMs\` (-1: no TTL), ${told[tells]}`;
  const isFound = tells === 'facts' && tellsOfMissingKeys === true;
  return isFound ? `\`found\`; if it is true, ${told[tells]}` : told[tells];
}

const fieldsRow = ([name, description]: (typeof described)[number]): string =>
  `| ${name} | ${requestOf(description)} | ${answerOf(description)} |`;

const isOfOperation = (row: string, begin: (name: string) => string): boolean =>
  described.some(([name]) => row.startsWith(begin(name)));

/** Replaces the existing operation rows with `rows`, at the position of the first one. */
function replaceRows(lines: readonly string[], begin: (name: string) => string, rows: readonly string[]): string[] {
  const first = lines.findIndex((line) => isOfOperation(line, begin));
  const others = (from: number, to?: number): readonly string[] =>
    lines.slice(from, to).filter((line) => !isOfOperation(line, begin));
  return [...others(0, first), ...rows, ...others(first)];
}

/** Returns the page with up-to-date rows. */
export function withOperationTables(page: string): string {
  const lines = replaceRows(page.split('\n'), (name) => `| \`kv.${name}.<bucket>.<key>\` |`, described.map(rawRow));
  return replaceRows(lines, (name) => `| ${name} | `, described.map(fieldsRow)).join('\n');
}
