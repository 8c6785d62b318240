/** The key-value client of the package `nats`, unchanged and without a domain, as a program for JetStream uses it. */
import {
  connect,
  Empty,
  headers,
  type JetStreamClient,
  type KV,
  type KvEntry,
  NatsError,
  nkeyAuthenticator,
} from 'nats';
import { readTextFile } from '../../../../src/base/index.js';
import type { ConnectRequest } from '../../../../src/client/connection/index.js';
import type { RecordedOutcome } from '../../../../src/tools/checker/index.js';
import type { JetStreamConnection, JetStreamKvBucket, KvEvent, KvWatch } from './ports.js';

const noRespondersCode = '503';
const reconnectWaitMs = 250;

export async function connectJetStream({ servers, config, timeoutMs }: ConnectRequest): Promise<JetStreamConnection> {
  const { tls, nkeySeedFile, inboxPrefix } = config?.nats ?? {};
  const nats = await connect({
    ...(tls?.caFile && { tls: { caFile: tls.caFile } }),
    ...(nkeySeedFile && { authenticator: nkeyAuthenticator(Buffer.from(readTextFile(nkeySeedFile).trim())) }),
    ...(inboxPrefix && { inboxPrefix }),
    servers: [...servers],
    timeout: timeoutMs,
    // Otherwise the package asks DNS itself, and ignores /etc/hosts.
    resolve: false,
    maxReconnectAttempts: -1,
    reconnectTimeWait: reconnectWaitMs,
  });
  return {
    open: async (name, timeout) => {
      const js = nats.jetstream({ timeout });
      return bucketOf(js, await js.views.kv(name, { bindOnly: true }), name);
    },
    close: () => nats.close(),
  };
}

function bucketOf(js: JetStreamClient, kv: KV, name: string): JetStreamKvBucket {
  // This is the message that `kv.delete` sends, but that call does not return the revision.
  const remove = async (key: string): Promise<number> => {
    const deleteHeaders = headers();
    deleteHeaders.set('KV-Operation', 'DEL');
    return (await js.publish(`$KV.${name}.${key}`, Empty, { headers: deleteHeaders })).seq;
  };
  return {
    write: (key, value) =>
      (value === undefined ? remove(key) : kv.put(key, value)).then(
        (revision) => ({ kind: 'ok', revision }),
        outcomeOf,
      ),
    watch: (filter, fromRevision) => watchOf(kv, filter, fromRevision),
  };
}

/** A refusal is definite unless its description says otherwise. A request without a responder has reached no node. */
function outcomeOf(error: unknown): RecordedOutcome {
  if (!(error instanceof NatsError)) throw error;
  const description = error.api_error?.description;
  if (description === undefined)
    return error.code === noRespondersCode
      ? { kind: 'failed', code: 'UNREACHABLE' }
      : { kind: 'unknown', code: error.code };
  const code = /^[A-Z_]+(?=:)/.exec(description)?.[0] ?? description;
  return { kind: description.endsWith('(it may have happened)') ? 'unknown' : 'failed', code };
}

/** The client has no public way to tell that it has replaced a consumer. This is only read. */
type WatchInternals = { readonly _data: { readonly info: { readonly flow_control: { consumer_restarts: number } } } };

async function watchOf(kv: KV, key: string, fromRevision: number | undefined): Promise<KvWatch> {
  const entries = await kv.watch({ key, ...(fromRevision !== undefined && { resumeFromRevision: fromRevision }) });
  const { flow_control: flowControl } = (entries as unknown as WatchInternals)._data.info;
  const recreatedCount = (): number => flowControl.consumer_restarts;
  return { events: eventsOf(entries, fromRevision ?? 0, recreatedCount), recreatedCount, stop: () => entries.stop() };
}

/**
 * If the client replaces a consumer before its first entry, it forgets `resumeFromRevision` and asks for revision 1. That is
 * no fault of the server, so such a watch counts as ended by the client. Any other old entry is passed on to the judge.
 */
async function* eventsOf(
  entries: AsyncIterable<KvEntry>,
  fromRevision: number,
  recreatedCount: () => number,
): AsyncGenerator<KvEvent> {
  let isFirst = true;
  for await (const entry of entries) {
    const { key, revision, operation } = entry;
    if (isFirst && revision < fromRevision && recreatedCount() > 0)
      throw new Error('the client forgot where to resume');
    isFirst = false;
    yield { key, revision, value: operation === 'PUT' ? entry.string() : undefined };
  }
}
