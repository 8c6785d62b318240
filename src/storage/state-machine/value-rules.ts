/** Which values of a node's engine may be stored in value files: user values, of both Raft and leaderless buckets. */
import type { BucketId } from '../../base/index.js';
import { ringSize } from '../../protocol/ring/index.js';
import { leaderlessTag } from './leaderless-namespace.js';
import { hasChecksum } from './records/checksums.js';
import { dataRange, dataTag, lastBucketId } from './records/keys.js';

const userDataRange = { gte: dataRange(0 as BucketId, 0, 1).gte, lt: dataRange(lastBucketId, 0, ringSize).lt };
const toLeaderlessKey = (key: Buffer): Buffer => Buffer.concat([Buffer.of(leaderlessTag), key]);

export const valueRules = {
  ranges: [{ gte: toLeaderlessKey(userDataRange.gte), lt: toLeaderlessKey(userDataRange.lt) }, userDataRange],
  isInRanges: (key: Buffer): boolean => key[0] === dataTag || (key[0] === leaderlessTag && key[1] === dataTag),
  hasChecksum,
};
