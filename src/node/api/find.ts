/** The `find` endpoint: queries secondary indexes for a page of matches, their count, or the rank of a key. */
import { type FindOptions, onPassed, timeLeft } from '../../client/core/index.js';
import { parseWhere, type Where } from '../../protocol/indexes/index.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields } from './fields.js';
import { defined } from './options.js';
import type { RangeTurn } from './range-reads.js';
import { type Answer, type Form, keyAnswer } from './response.js';
import { surroundingBytes } from './response-budget.js';
import { rangeOptions, ScanLevel, ScanPage, scanLimitOf } from './scan.js';

export function prepareFind(fields: Fields, bucket: string, form: Form): Work {
  const where = fields.json('where');
  parseWhere(where);
  const after = fields.string('after');
  const reverse = fields.boolean('reverse');
  const keysOnly = fields.boolean('keysOnly');
  const counts = fields.boolean('count') === true;
  const rankOf = fields.bytes('rank');
  // Only a page has a default limit.
  const limit = counts || rankOf !== undefined ? fields.integer('limit', 1) : scanLimitOf(fields);
  const options = { ...rangeOptions(fields), ...defined<FindOptions>({ after, reverse, keysOnly, limit }) };
  fields.finish();
  if (counts && rankOf !== undefined) throw badRequest('count cannot be combined with rank; send two requests');
  const asked = { bucket, form, where: where as Where };
  const run = (serving: Serving): Promise<Answer> => {
    const { ranges } = serving;
    const { timeoutMs } = options;
    if (counts) return ranges.count(serving, (turn) => count(serving, asked, { ...options, [timeLeft]: turn.leftMs }));
    if (rankOf === undefined) return ranges.page(timeoutMs, (turn) => find(serving, turn, asked, options));
    return ranges.count(serving, (turn) => rank(serving, asked, rankOf, { ...options, [timeLeft]: turn.leftMs }));
  };
  return { weight: 1, run };
}

/** Whether a find asks for a count or a rank, and so reads every match. */
export const isCountingFind = (fields: Fields): boolean =>
  fields.boolean('count') === true || fields.bytes('rank') !== undefined;

type FindTarget = { readonly bucket: string; readonly form: Form; readonly where: Where };

async function count({ client }: Serving, { bucket, form, where }: FindTarget, options: FindOptions): Promise<Answer> {
  const level = new ScanLevel();
  const found = await client.findCount(bucket, where, { ...options, onLevel: level.note });
  return keyAnswer(form, { count: found, ...level.facts }, 'count');
}

async function rank(
  { client }: Serving,
  { bucket, form, where }: FindTarget,
  key: Buffer,
  options: FindOptions,
): Promise<Answer> {
  const level = new ScanLevel();
  const before = await client.findRank(bucket, where, key, { ...options, onLevel: level.note });
  const fields = before === undefined ? { found: false } : { found: true, rank: before };
  return keyAnswer(form, { key, ...fields, ...level.facts }, 'rank');
}

const tokenOf = (place: Buffer): Buffer => Buffer.from(place.toString('base64url'));

async function find(
  { client, maxPayloadBytes }: Serving,
  turn: RangeTurn,
  { bucket, form, where }: FindTarget,
  options: FindOptions,
): Promise<Answer> {
  const page = new ScanPage(form, maxPayloadBytes - surroundingBytes, options.keysOnly === true, turn, tokenOf);
  const level = new ScanLevel();
  let hasMore = false;
  const onMore = (): void => {
    hasMore = true;
  };
  // A resume position reveals a key and its indexed value. With a prefix in the subject, the client may have no
  // permission to see those of keys outside it.
  const mayTellAnyPlace = form !== 'raw' || (options.prefix?.length ?? 0) === 0;
  const hooks = mayTellAnyPlace ? page.hooks : { ...page.hooks, [onPassed]: () => {} };
  const items = client.find(bucket, where, { ...options, ...hooks, onLevel: level.note, onMore });
  const isCut = await page.fill(items, Number.POSITIVE_INFINITY, ({ place }) => place as Buffer);
  return page.finish(isCut || hasMore, level.facts);
}
