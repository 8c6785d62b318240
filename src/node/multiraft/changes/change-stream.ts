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
  type ChangeFeedRequest,
  type ChangeFeedResponse,
  encodeChangesResponse,
  positionAfter,
  type StreamSender,
  streamHeader,
} from '../../../protocol/wire/index.js';

export type ChangeStreamDeps = {
  readonly clock: Clock;
  readonly sender: StreamSender;
  /** Answers a request once. */
  readonly serve: (request: ChangeFeedRequest, respond: (response: ChangeFeedResponse) => void) => void;
  readonly publish: (payload: Buffer, options: PublishOptions) => void;
};

/** The request for the changes after the response. Undefined if the stream must end. */
function requestAfter(request: ChangeFeedRequest, response: ChangeFeedResponse): ChangeFeedRequest | undefined {
  if (response.notLed.length > 0 || request.isFresh || request.removals || request.isOver) return undefined;
  if (request.versions) {
    const page = response.versions;
    const { after, shardRevision } = request.versions;
    if (!page || page.isDiverged || (page.upTo <= after && page.shardRevision <= shardRevision)) return undefined;
    return { ...request, versions: { ...request.versions, ...positionAfter(page) } };
  }
  const since = [...request.since];
  for (const { shard, revision, failoverLog } of response.shards) {
    const position = request.shards.indexOf(shard);
    if (failoverLog !== undefined || revision + 1 < (since[position] as number)) return undefined;
    since[position] = revision + 1;
  }
  return response.shards.length === 0 ? undefined : { ...request, since };
}

/** The stream ends at the latest when the request's wait time has passed. */
export function streamChanges(
  { clock, sender, serve, publish }: ChangeStreamDeps,
  firstRequest: ChangeFeedRequest,
): void {
  const deadlineMs = clock.nowMs() + firstRequest.waitMs;
  const serveAndPublish = (request: ChangeFeedRequest): void =>
    serve(request, (response) => {
      const payload = encodeChangesResponse(response);
      const waitMs = Math.floor(deadlineMs - clock.nowMs());
      const nextRequest = waitMs > 0 ? requestAfter(request, response) : undefined;
      const streamMarker = nextRequest && sender.nextHeader(payload.length);
      publish(payload, { headers: { [streamHeader]: streamMarker ?? sender.lastHeader() } });
      if (nextRequest !== undefined && streamMarker !== undefined) serveAndPublish({ ...nextRequest, waitMs });
    });
  serveAndPublish(firstRequest);
}
