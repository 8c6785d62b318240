/** Explains why a connection attempt failed, in the same words for both kinds of connection. */
import { messageOf } from '../../base/index.js';
import { isLoginRefusal, NotNatsError } from './connection.js';

/**
 * Why a connection attempt failed. `what` has the placeholder `PLACES` for the address, so that identical failures of
 * several servers merge into one sentence.
 */
export type Refusal = {
  readonly code: 'DENIED' | 'UNREACHABLE';
  readonly what: string;
  readonly cause: unknown;
  /**
   * The server closed the connection and its error text was lost, because a write to a closed socket ends reading too.
   */
  readonly isMute?: true;
  /** The cause is a setting, a limit or a credential. It is reported, and retried less often. */
  readonly isPersistent?: true;
  /** The server may expect the other order of greeting and TLS handshake. */
  readonly isOutOfOrder?: true;
  /** True if a server has turned the attempt down, and false if the peer was silent. Absent without a TCP connection. */
  readonly isRejection?: boolean;
};

/** How far an attempt got. */
export type DialProgress = {
  /** The peer accepted the TCP connection. */
  readonly hasConnected: boolean;
  readonly isGreeted: boolean;
  /** The TLS handshake has begun. */
  readonly isEncrypted: boolean;
  /** The text of the server's error. */
  readonly lastError: string | undefined;
};

export class DialTimeout extends Error {
  constructor() {
    super('the connection attempt timed out');
  }
}

export const nobodyAnswers = 'no NATS server answers at PLACES';
export const unreachable = (what: string, cause?: unknown): Refusal => ({ code: 'UNREACHABLE', what, cause });

export const withoutTls = unreachable(
  'NATS at PLACES does not offer TLS; enable TLS on the server, or connect without it',
);
export const otherServer = unreachable('a different NATS server than expected responds at PLACES');

/** OpenSSL reports these when no known CA has signed the certificate. */
const unknownCaCodes: readonly unknown[] = [
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
];

export function untrusted(cause: unknown): Refusal {
  const advice = unknownCaCodes.includes((cause as NodeJS.ErrnoException | undefined)?.code)
    ? '; set tls.caFile to the certificate of its CA, or use a config file that does, such as one from `kvctl init --secure`'
    : '';
  return { ...unreachable(`cannot trust NATS at PLACES: ${messageOf(cause)}${advice}`, cause), isPersistent: true };
}

export const malformedLogin = (cause: unknown): Refusal => ({
  code: 'DENIED',
  what: `cannot log in to NATS at PLACES: ${messageOf(cause)}`,
  cause,
  isPersistent: true,
});

/** A server with `handshake_first` waits for the client's handshake, and hangs up after its TLS timeout. */
const ungreeted = (does: string, cause: unknown): Refusal => ({
  ...unreachable(
    `${nobodyAnswers}: the port accepts connections, but ${does} (a server with handshake_first needs nats.tls.handshakeFirst)`,
    cause,
  ),
  isOutOfOrder: true,
});

/** OpenSSL reports these when it reads plain text as a TLS record. */
const plainTextCodes: readonly unknown[] = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'];

/** Explains the end of a connection that was not established. */
export function explain(progress: DialProgress, cause: Error | undefined): Refusal {
  const { lastError: said, isGreeted, hasConnected, isEncrypted } = progress;
  if (said !== undefined) {
    const isLogin = isLoginRefusal(said);
    const what = `NATS at PLACES refused the ${isLogin ? 'log-in' : 'connection'}: ${said}`;
    return { code: isLogin ? 'DENIED' : 'UNREACHABLE', what, cause, isPersistent: true };
  }
  if (!hasConnected) return unreachable(nobodyAnswers, cause);
  if (cause instanceof NotNatsError)
    return unreachable(`${nobodyAnswers}: the server there does not speak the NATS protocol`, cause);
  if (!isGreeted && !isEncrypted)
    return ungreeted(cause instanceof DialTimeout ? 'sends nothing' : 'closes them', cause);
  if (!isGreeted && plainTextCodes.includes((cause as NodeJS.ErrnoException | undefined)?.code)) {
    const what =
      'cannot begin with TLS at PLACES: nats.tls.handshakeFirst is set, but the server has no handshake_first';
    return { ...unreachable(what, cause), isOutOfOrder: true, isPersistent: true };
  }
  if (cause instanceof DialTimeout) {
    return unreachable(`${nobodyAnswers}: the port accepts connections, but sends nothing`, cause);
  }
  // An error of Node.js comes from TLS unless it names a system call, as socket errors do.
  if (isEncrypted && cause !== undefined && !('syscall' in cause)) return untrusted(cause);
  if (!isGreeted) return unreachable(nobodyAnswers, cause);
  return {
    ...unreachable('NATS at PLACES refused the connection without giving a reason; see the log of nats-server', cause),
    isMute: true,
    isPersistent: true,
  };
}

/** Sets `isRejection` if the peer has accepted the TCP connection. */
export function withRejection(refusal: Refusal, { hasConnected, isGreeted, isEncrypted }: DialProgress): Refusal {
  if (!hasConnected) return refusal;
  return { ...refusal, isRejection: (isGreeted || isEncrypted) && !(refusal.cause instanceof DialTimeout) };
}
