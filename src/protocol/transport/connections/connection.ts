/**
 * What a lane needs of a connection to NATS. `LibraryConnection` implements it with the `nats` package, for clients.
 * `WireConnection` speaks the protocol itself, for nodes.
 *
 * Invariants:
 * 1. Every promise that a connection returns settles when it ends, at the latest.
 * 2. Once it has ended, no handler is called and nothing is sent.
 */

import { queueMicrotask } from '../../../base/index.js';
import type { BusMessage, PublishOptions } from '../bus.js';

export type SubjectPermission = { readonly allow?: readonly string[]; readonly deny?: readonly string[] };

/** The fields of the server's `INFO` that Ringraft uses. */
export type ServerInfo = {
  readonly max_payload: number;
  /** The same on the client port and the leafnode port. */
  readonly server_id?: string;
  /** The id, unless the server's configuration names it. */
  readonly server_name?: string;
  readonly version?: string;
  readonly headers?: boolean;
  readonly tls_required?: boolean;
  readonly tls_available?: boolean;
  readonly tls_verify?: boolean;
  /** The text that a login with an nkey must sign. */
  readonly nonce?: string;
  readonly cluster?: string;
  readonly connect_urls?: readonly string[];
  /** Only a leafnode port sends it. */
  readonly info_on_connect?: boolean;
  /** The account that a leaf connection has joined. */
  readonly remote_account?: string;
  /** What a leaf connection's login may subscribe to. */
  readonly import?: SubjectPermission;
  /** What a leaf connection's login may publish to. */
  readonly export?: SubjectPermission;
  readonly jetstream?: boolean;
  readonly domain?: string;
  /** The server is in lame duck mode: it is about to shut down. */
  readonly ldm?: boolean;
};

export type PermissionViolation = {
  readonly operation: 'publish' | 'subscription';
  readonly subject: string;
  readonly queue?: string | undefined;
};

export type ConnectionEvents = {
  /** The server has sent a new `info`. */
  onInfo(): void;
  onViolation(violation: PermissionViolation): void;
  /** The subject has entered or left `interest`. */
  onInterest?(subject: string): void;
  /** Any other error that the server reports, unless it refuses the login and so ends the connection. */
  onError(text: string): void;
};

export type Subscription = {
  readonly id: number;
  readonly subject: string;
  readonly queue: string | undefined;
  readonly handler: (message: BusMessage) => void;
};

export type Connection = {
  readonly info: ServerInfo | undefined;
  readonly isEncrypted: boolean;
  readonly isClosed: boolean;
  /** Grows while the server sends anything, also in the middle of a large message. */
  readonly reads: number;
  /** The payload bytes that the server must read before it can answer the oldest ping. */
  readonly bytesBeforePing: number;
  /** Resolves when the connection has ended, with the cause unless either side simply closed it. */
  readonly closed: Promise<Error | undefined>;
  events: ConnectionEvents | undefined;
  /** Returns false, and sends nothing, if the message with its headers exceeds the server's limit. */
  publish(subject: string, payload: Buffer | readonly Buffer[], bytes: number, options?: PublishOptions): boolean;
  subscribe(subject: string, queue: string | undefined, handler: Subscription['handler']): Subscription;
  unsubscribe(subscription: Subscription): void;
  /** Ends the subscription once the handler has received everything that the server had sent. */
  drain(subscription: Subscription): Promise<void>;
  /** Makes one round trip, after which all earlier violations are reported. Resolves with false if it is cut short. */
  flush(): Promise<boolean>;
  /** Closes gracefully, after everything in flight in both directions has arrived. */
  close(): Promise<void>;
  /** Closes at once. Output that the kernel has not accepted is lost. */
  destroy(): void;
};

/** The peer does not speak the NATS protocol. */
export class NotNatsError extends Error {}

/**
 * Whether a server error is a login refusal, such as "Authorization Violation" or "User Authentication Expired". An
 * authentication timeout is not.
 */
export const isLoginRefusal = (serverError: string): boolean =>
  /authorization|authentication (?!timeout)/i.test(serverError);

/** The server puts the text of an error in single quotes. */
export const unquoteServerError = (argument: string): string => argument.replace(/^'(.*)'$/s, '$1');

const escapedControls: Readonly<Record<string, string>> = { a: '\x07', b: '\b', f: '\f', v: '\v' };

/** The server names a denied subject as a Go string literal, in which quotes and unprintable characters are escaped. */
export const unescapeSubject = (quotedSubject: string): string =>
  quotedSubject.replace(/\\(x[\da-f]{2}|u[\da-f]{4}|U00(?:0[\da-f]|10)[\da-f]{4}|.)/g, (_, escapeSequence: string) =>
    escapeSequence.length > 1
      ? String.fromCodePoint(Number.parseInt(escapeSequence.slice(1), 16))
      : (escapedControls[escapeSequence] ?? escapeSequence),
  );

const violationPattern = /^Permissions Violation for (Publish|Subscription) to "(\S+)"(?: using queue "(\S+)")?/i;

/** Returns undefined unless the server's error denies a subject. */
export function parseViolation(text: string): PermissionViolation | undefined {
  const [, verb, quotedSubject, queue] = violationPattern.exec(text) ?? [];
  if (verb === undefined || quotedSubject === undefined) return undefined;
  return {
    operation: verb.toLowerCase() as PermissionViolation['operation'],
    subject: unescapeSubject(quotedSubject),
    queue,
  };
}

/**
 * A reply subject that is not UTF-8 cannot be answered. Its replacement characters would also take more bytes, and the
 * server closes a connection for a control line that is too long.
 */
export const validReplySubject = (replyTo: string): string | undefined =>
  replyTo.includes('\ufffd') ? undefined : replyTo;

export function parseInfo(json: string): ServerInfo | undefined {
  try {
    const info = JSON.parse(json) as ServerInfo | null;
    return typeof info?.max_payload === 'number' ? info : undefined;
  } catch {
    return undefined;
  }
}

/** A handler's exception is a broken invariant and must stop the process, but it must not unwind through the reader. */
export function rethrowLater(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}
