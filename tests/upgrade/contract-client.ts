/**
 * A client library as docs/client-authors.md describes it, made of plain NATS requests. It imports nothing of the product's
 * clients, and takes the error codes and limits from the page.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { headers, type NatsConnection } from 'nats';
import { packageRoot } from '../../src/base/index.js';

const page = readFileSync(join(packageRoot(), 'docs', 'client-authors.md'), 'utf8');

function fromPage(pattern: RegExp): string {
  const text = pattern.exec(page)?.[1];
  if (text === undefined) throw new Error(`docs/client-authors.md has no match for ${pattern}`);
  return text;
}

export const contract = {
  resendCodes: fromPage(/one of these errors:([^.]+)\./).match(/[A-Z_]+/g) as string[],
  maxResendSpanMs: 60_000 * Number(fromPage(/Never resend a write more than (\d+) minutes/)),
};

/** It only ends an attempt that is lost. A shorter one would cause more resends, and no wrong result. */
const attemptTimeoutMs = 5000;
const pauseMs = 20;

type PlainRequest = { subject: string; body?: string | object; headers?: Record<string, string> };

/** The response, or undefined if there is none. */
export async function attempt(nats: NatsConnection, { subject, body = '', headers: fields = {} }: PlainRequest) {
  const options = { headers: headers(), timeout: attemptTimeoutMs };
  for (const [name, text] of Object.entries(fields)) options.headers.set(name, text);
  const message = await nats
    .request(subject, typeof body === 'string' ? body : JSON.stringify(body), options)
    .catch((error) => (['TIMEOUT', '503'].includes(error.code) ? undefined : Promise.reject(error)));
  if (message === undefined) return undefined;
  const text = message.string();
  const response = text.startsWith('{') ? JSON.parse(text) : {};
  return { text, error: response.error ?? response.results?.[0]?.error };
}

type Protection = { readonly session: string } | { readonly requestId: string };

/** A write in one form of request. */
export type WriteForm = (key: string, protection: Protection) => PlainRequest;

/** Each adds 1 to the key. */
export const writeForms = {
  raw: (key, protection) => ({
    subject: `kv.incr.default.${key}`,
    headers: 'session' in protection ? { 'Kv-Session': protection.session } : { 'Kv-Request-Id': protection.requestId },
  }),
  json: (key, protection) => ({ subject: 'kv.incr.default', body: { key, ...protection } }),
  txn: (key, protection) => ({
    subject: 'kv.txn.default',
    // biome-ignore lint/suspicious/noThenProperty: it is the name of the field
    body: { then: [{ op: 'incr', key }], ...protection },
  }),
  batch: (key, protection) => ({
    subject: 'kv.batch.default',
    body:
      'session' in protection
        ? { ops: [{ op: 'incr', key }], ...protection }
        : { ops: [{ op: 'incr', key, ...protection }] },
  }),
} satisfies Record<string, WriteForm>;

export class ContractClient {
  private readonly id = randomBytes(16).toString('base64url');
  private lastSequence = 0;
  private readonly openSequences = new Set<number>();

  /** Without a session, each write has a request id. */
  constructor(
    private readonly nats: NatsConnection,
    private readonly usesSession: boolean,
  ) {}

  /**
   * Resolves with the responses that report success. `isLost` is asked after each of them, and may take its time. If it
   * returns true, the client goes on as if that response had never arrived.
   */
  async write(form: WriteForm, key: string, isLost: (responseCount: number) => boolean | Promise<boolean>) {
    const sequence = ++this.lastSequence;
    this.openSequences.add(sequence);
    const requestId = randomUUID();
    const responses: string[] = [];
    for (const deadlineMs = Date.now() + contract.maxResendSpanMs; Date.now() < deadlineMs;) {
      const session = `${this.id} ${Math.min(...this.openSequences)} ${sequence}`;
      const response = await attempt(this.nats, form(key, this.usesSession ? { session } : { requestId }));
      if (response === undefined || contract.resendCodes.includes(response.error?.code)) await sleep(pauseMs);
      else if (response.error !== undefined) throw new Error(`${key}: ${response.text}`);
      else if (!(await isLost(responses.push(response.text)))) {
        this.openSequences.delete(sequence);
        return { key, responses };
      }
    }
    throw new Error(`${key}: the outcome is unknown`);
  }
}
