/** The `find` endpoint: queries secondary indexes for a page of matches, their count, or the rank of a key. */
import { type FindOptions, onPassed, timeLeft } from '../../../protocol/calls/index.js';
import { parseWhere, type Where } from '../../../protocol/indexes/index.js';
import type { RangeReadBudget } from '../admission/range-read-admission.js';
import type { PreparedRequest, RequestContext } from '../endpoint.js';
import { badRequest, type RequestFieldReader } from '../requests/fields.js';
import { omitUndefined } from '../requests/options.js';
import { type EncodedResponse, keyResponse, responseOverheadBytes, type WireForm } from '../responses/response.js';
import { rangeOptions, ScanLevelTracker, ScanPageBuilder, scanLimitOf } from './scan.js';

export function prepareFind(fields: RequestFieldReader, bucket: string, form: WireForm): PreparedRequest {
  const where = fields.json('where');
  parseWhere(where);
  const after = fields.string('after');
  const reverse = fields.boolean('reverse');
  const keysOnly = fields.boolean('keysOnly');
  const isCount = fields.boolean('count') === true;
  const rankKey = fields.bytes('rank');
  // Only a page has a default limit.
  const limit = isCount || rankKey !== undefined ? fields.integer('limit', 1) : scanLimitOf(fields);
  const options = { ...rangeOptions(fields), ...omitUndefined<FindOptions>({ after, reverse, keysOnly, limit }) };
  fields.finish();
  if (isCount && rankKey !== undefined) throw badRequest('count cannot be combined with rank; send two requests');
  const target = { bucket, form, where: where as Where };
  const run = (context: RequestContext): Promise<EncodedResponse> => {
    const { rangeReads } = context;
    const { timeoutMs } = options;
    if (isCount)
      return rangeReads.runCount(context, (budget) =>
        count(context, target, { ...options, [timeLeft]: budget.remainingMs }),
      );
    if (rankKey === undefined) return rangeReads.runPage(timeoutMs, (budget) => find(context, budget, target, options));
    return rangeReads.runCount(context, (budget) =>
      rank(context, target, rankKey, { ...options, [timeLeft]: budget.remainingMs }),
    );
  };
  return { weight: 1, run };
}

/** Whether a find asks for a count or a rank, and so reads every match. */
export const isCountingFind = (fields: RequestFieldReader): boolean =>
  fields.boolean('count') === true || fields.bytes('rank') !== undefined;

type FindTarget = { readonly bucket: string; readonly form: WireForm; readonly where: Where };

async function count(
  { router }: RequestContext,
  { bucket, form, where }: FindTarget,
  options: FindOptions,
): Promise<EncodedResponse> {
  const levelTracker = new ScanLevelTracker();
  const matchCount = await router.findCount(bucket, where, { ...options, onLevel: levelTracker.record });
  return keyResponse(form, { count: matchCount, ...levelTracker.responseFields }, 'count');
}

async function rank(
  { router }: RequestContext,
  { bucket, form, where }: FindTarget,
  key: Buffer,
  options: FindOptions,
): Promise<EncodedResponse> {
  const levelTracker = new ScanLevelTracker();
  const position = await router.findRank(bucket, where, key, { ...options, onLevel: levelTracker.record });
  const fields = position === undefined ? { found: false } : { found: true, rank: position };
  return keyResponse(form, { key, ...fields, ...levelTracker.responseFields }, 'rank');
}

const tokenOf = (position: Buffer): Buffer => Buffer.from(position.toString('base64url'));

async function find(
  { router, maxPayloadBytes }: RequestContext,
  budget: RangeReadBudget,
  { bucket, form, where }: FindTarget,
  options: FindOptions,
): Promise<EncodedResponse> {
  const page = new ScanPageBuilder(
    form,
    maxPayloadBytes - responseOverheadBytes,
    options.keysOnly === true,
    budget,
    tokenOf,
  );
  const levelTracker = new ScanLevelTracker();
  let hasMore = false;
  const onMore = (): void => {
    hasMore = true;
  };
  // A resume position reveals a key and its indexed value. With a prefix in the subject, the client may have no
  // permission to see those of keys outside it.
  const canRevealAnyPosition = form !== 'raw' || (options.prefix?.length ?? 0) === 0;
  const hooks = canRevealAnyPosition ? page.scanHooks : { ...page.scanHooks, [onPassed]: () => {} };
  const items = router.find(bucket, where, { ...options, ...hooks, onLevel: levelTracker.record, onMore });
  const isTruncated = await page.fill(items, Number.POSITIVE_INFINITY, ({ place: position }) => position as Buffer);
  return page.finish(isTruncated || hasMore, levelTracker.responseFields);
}
