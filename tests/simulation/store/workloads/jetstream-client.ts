/** The requests of a JetStream KV client, on the simulated network. Like the real clients, it never repeats one. */
import { type ErrorCode, RingraftError } from '../../../../src/base/index.js';
import type { WriteOptions } from '../../../../src/protocol/calls/index.js';
import type { BusHeaders } from '../../../../src/protocol/transport/index.js';
import type { SimMessage } from '../../world/network.js';
import { jetstreamDomain } from '../node-services.js';
import type { ClientProgram } from '../program.js';

/** A message of a bucket's stream. */
export type StreamEntry = {
  readonly key: string;
  readonly revision: number;
  /** `PUT`, `DEL` or `PURGE`. */
  readonly operation: string;
  /** Undefined for a marker. */
  readonly value: string | undefined;
};

type ApiError = { readonly err_code?: number; readonly description: string };

const timeoutMs = 2500;
const errorCodes: Readonly<Record<number, ErrorCode>> = { 10059: 'NOT_FOUND', 10071: 'CONFLICT', 10077: 'BUCKET_FULL' };

function errorOf({ err_code = 0, description }: ApiError): RingraftError {
  const code = errorCodes[err_code] ?? (/^[A-Z_]+(?=: )/.exec(description)?.[0] as ErrorCode | undefined);
  const happened = description.endsWith('(it may have happened)') ? 'unknown' : 'no';
  return new RingraftError(code ?? 'BAD_REQUEST', description, { happened });
}

export function entryOf(subject: string, revision: number, { headers, payload }: SimMessage): StreamEntry {
  const operation = headers?.['KV-Operation'] ?? 'PUT';
  const key = subject.split('.').slice(2).join('.');
  return { key, revision, operation, value: operation === 'PUT' ? payload.toString() : undefined };
}

export class JetStreamClient {
  readonly apiRoot: string;
  private readonly writeRoot: string;
  private readonly inbox: string;
  private readonly responseHandlers = new Map<string, (message: SimMessage) => void>();
  private requestCount = 0;

  constructor(readonly program: ClientProgram) {
    const hasDomain = program.pick([true, false]);
    this.apiRoot = hasDomain ? `$JS.${jetstreamDomain}.API.` : '$JS.API.';
    this.writeRoot = hasDomain ? this.apiRoot : '';
    this.inbox = program.bus.newInbox();
    program.bus.subscribe('client', `${this.inbox}.*`, (message) =>
      this.responseHandlers.get(message.subject)?.(message),
    );
  }

  private request(subject: string, body: string, headers: BusHeaders = {}): Promise<SimMessage> {
    const { bus, clock } = this.program;
    const replyTo = `${this.inbox}.${this.requestCount++}`;
    return new Promise<SimMessage>((resolve, reject) => {
      const timer = clock.after(timeoutMs, () =>
        reject(new RingraftError('TIMEOUT', subject, { happened: 'unknown' })),
      );
      this.responseHandlers.set(replyTo, (message) => {
        timer.cancel();
        if (message.noResponders) reject(new RingraftError('UNREACHABLE', subject, { happened: 'no' }));
        else resolve(message);
      });
      bus.publish('client', subject, Buffer.from(body), { replyTo, headers });
    }).finally(() => this.responseHandlers.delete(replyTo));
  }

  private async json<T>(subject: string, body: string, headers?: BusHeaders): Promise<T> {
    const { payload } = await this.request(subject, body, headers);
    const response = JSON.parse(payload.toString()) as T & { readonly error?: ApiError };
    if (response.error !== undefined) throw errorOf(response.error);
    return response;
  }

  api<T>(operation: string, body: object): Promise<T> {
    return this.json(this.apiRoot + operation, JSON.stringify(body));
  }

  async put(
    bucket: string,
    key: string,
    value: string,
    { ifRevision, ttlMs, requestId }: WriteOptions,
    extraHeaders: BusHeaders = {},
  ) {
    const headers = {
      ...extraHeaders,
      ...(ifRevision !== undefined && { 'Nats-Expected-Last-Subject-Sequence': String(ifRevision) }),
      ...(requestId !== undefined && { 'Nats-Msg-Id': requestId }),
      ...(ttlMs !== undefined && { 'Nats-TTL': `${ttlMs}ms` }),
    };
    const { seq } = await this.json<{ seq: number }>(`${this.writeRoot}$KV.${bucket}.${key}`, value, headers);
    return { revision: seq };
  }

  remove(bucket: string, key: string, operation: 'DEL' | 'PURGE', options: WriteOptions) {
    return this.put(bucket, key, '', options, {
      'KV-Operation': operation,
      ...(operation === 'PURGE' && { 'Nats-Rollup': 'sub' }),
    });
  }

  /** A direct get of the key's last message, in either of its two forms. */
  async get(bucket: string, key: string): Promise<StreamEntry | undefined> {
    const [root, subject] = [`${this.apiRoot}DIRECT.GET.KV_${bucket}`, `$KV.${bucket}.${key}`];
    const message = await (this.program.pick([true, false])
      ? this.request(`${root}.${subject}`, '')
      : this.request(root, JSON.stringify({ last_by_subj: subject })));
    const { status, headers = {} } = message;
    if (status?.code === 404) return undefined;
    if (status !== undefined) throw errorOf(status);
    return entryOf(headers['Nats-Subject'] ?? '', Number(headers['Nats-Sequence']), message);
  }
}
