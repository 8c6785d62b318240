/**
 * Turns another node's long poll for changes into a stream (`response-streams.ts`). After each response the leader repeats
 * the request from where that response ended, which saves the requester a round trip for every change.
 *
 * Invariant: a response that the requester has to act on ends the stream. That is one about another leader, another
 * history, or a refusal.
 */
import type { Clock } from '../../../base/index.js';
import type { PublishOptions } from '../../../protocol/transport/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  encodeChangesAnswer,
  positionAfter,
  type StreamSender,
  streamHeader,
} from '../../../protocol/wire/index.js';

export type ChangeStreamParts = {
  readonly clock: Clock;
  readonly sender: StreamSender;
  /** Answers a request once. */
  readonly serve: (request: ChangesRequest, done: (answer: ChangesAnswer) => void) => void;
  readonly publish: (payload: Buffer, options: PublishOptions) => void;
};

/** The request for the changes after the response. Undefined if the stream must end. */
function requestAfter(request: ChangesRequest, answer: ChangesAnswer): ChangesRequest | undefined {
  if (answer.notLed.length > 0 || request.isFresh || request.removals || request.isOver) return undefined;
  if (request.versions) {
    const page = answer.versions;
    const { after, shardRevision } = request.versions;
    if (!page || page.isDiverged || (page.upTo <= after && page.shardRevision <= shardRevision)) return undefined;
    return { ...request, versions: { ...request.versions, ...positionAfter(page) } };
  }
  const since = [...request.since];
  for (const { shard, revision, failoverLog } of answer.shards) {
    const at = request.shards.indexOf(shard);
    if (failoverLog !== undefined || revision + 1 < (since[at] as number)) return undefined;
    since[at] = revision + 1;
  }
  return answer.shards.length === 0 ? undefined : { ...request, since };
}

/** The stream ends at the latest when the request's wait time has passed. */
export function streamChanges({ clock, sender, serve, publish }: ChangeStreamParts, first: ChangesRequest): void {
  const endsMs = clock.nowMs() + first.waitMs;
  const ask = (request: ChangesRequest): void =>
    serve(request, (answer) => {
      const payload = encodeChangesAnswer(answer);
      const waitMs = Math.floor(endsMs - clock.nowMs());
      const next = waitMs > 0 ? requestAfter(request, answer) : undefined;
      const mark = next && sender.next(payload.length);
      publish(payload, { headers: { [streamHeader]: mark ?? sender.last() } });
      if (next !== undefined && mark !== undefined) ask({ ...next, waitMs });
    });
  ask(first);
}
