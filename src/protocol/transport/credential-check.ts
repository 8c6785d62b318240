/** The expiry dates of everything that one NATS login depends on: its files, and the certificates of its servers. */
import type { X509Certificate } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { type Clock, hasTlsScheme, type NatsAddress, parseNatsAddress } from '../../base/index.js';
import { type Credentials, isExpiring } from '../wire/index.js';
import type { TlsServer } from './bus.js';
import { type CredentialFiles, CredentialReader, type ExpiryDate } from './credential-files.js';
import { fetchServerChain } from './server-certificates.js';

const handshakeTimeoutMs = 3000;
/**
 * The polling interval for a server whose certificates are far from expiry. Any other server is polled at each check.
 */
const askEveryMs = 300_000;
const retryMs = 30_000;
/**
 * The certificates of an unresponsive server are remembered for this long, so that a restart does not clear an alert.
 */
const rememberMs = 3_600_000;

type Seen = { readonly chain: readonly X509Certificate[]; readonly atMs: number };

export type NatsLogin = CredentialFiles & { readonly servers: readonly string[] };

/** Returns no address for malformed text. The attempt to connect to it reports the error. */
function addressesIn(text: string): readonly NatsAddress[] {
  try {
    return [parseNatsAddress(text)];
  } catch {
    return [];
  }
}

/** The configured servers that are reached over TLS. */
export const tlsServersOf = ({ servers, tls }: NatsLogin): readonly TlsServer[] =>
  servers
    .flatMap(addressesIn)
    .filter(({ shown }) => tls !== undefined || hasTlsScheme({ shown }))
    .map(({ host, port, shown }) => ({ host, port, shown, certificateName: host }));

export class CredentialCheck {
  private readonly reader: CredentialReader;
  private seen = new Map<string, Seen>();
  private askedMs = new Map<string, number>();
  private expiring = new Set<string>();

  constructor(
    private readonly files: CredentialFiles,
    private readonly clock: Clock,
  ) {
    this.reader = new CredentialReader(files);
  }

  /** Never rejects. Calls must not overlap. */
  async run(servers: readonly TlsServer[], signal?: AbortSignal): Promise<Credentials> {
    const { dates, unreadable, trusted } = await this.reader.read();
    await this.ask(servers, signal);
    const nowMs = this.clock.wallMs();
    const withTimeLeft = (date: ExpiryDate) => ({ ...date, leftMs: date.expiresAtMs - nowMs });
    const chains = [...this.seen].map(([shown, { chain }]) => {
      return { shown, expiries: chain.length === 0 ? [] : trusted().datesOf('server', shown, chain).map(withTimeLeft) };
    });
    this.expiring = new Set(chains.filter(({ expiries }) => expiries.some(isExpiring)).map(({ shown }) => shown));
    return mergeCredentials([
      ...chains.map(({ expiries }) => ({ expiries, unreadable: [] })),
      { expiries: dates.map(withTimeLeft), unreadable },
    ]);
  }

  private async ask(servers: readonly TlsServer[], signal: AbortSignal | undefined): Promise<void> {
    const nowMs = this.clock.nowMs();
    const listed = new Set(servers.map(({ shown }) => shown));
    this.seen = new Map([...this.seen].filter(([shown, { atMs }]) => listed.has(shown) && nowMs - atMs < rememberMs));
    this.askedMs = new Map([...this.askedMs].filter(([, atMs]) => nowMs - atMs < askEveryMs));
    const due = servers.filter(({ shown }) => this.expiring.has(shown) || !this.askedMs.has(shown));
    if (due.length === 0 || signal?.aborted) return;
    const ended = new AbortController();
    // Each handshake adds a listener to the signal.
    setMaxListeners(0, ended.signal);
    const end = (): void => ended.abort();
    const timer = this.clock.after(handshakeTimeoutMs, end);
    signal?.addEventListener('abort', end);
    await Promise.all(
      due.map(async (server) => {
        const chain = await fetchServerChain(server, this.files, ended.signal);
        if (chain !== undefined) this.seen.set(server.shown, { chain, atMs: nowMs });
        // Retry sooner if the server's chain has never been read.
        const isKnown = this.seen.has(server.shown);
        this.askedMs.set(server.shown, isKnown ? nowMs : nowMs - askEveryMs + retryMs);
      }),
    );
    timer.cancel();
    signal?.removeEventListener('abort', end);
  }
}

/**
 * Merges the results without duplicates, sorted by expiry. If several have the same kind, source and subject, the
 * earliest counts.
 */
export function mergeCredentials(all: readonly Credentials[]): Credentials {
  const latestFirst = all.flatMap(({ expiries }) => expiries).sort((one, other) => other.expiresAtMs - one.expiresAtMs);
  const expiries = new Map(latestFirst.map((one) => [JSON.stringify([one.kind, one.source, one.subject]), one]));
  const unreadable = new Map(all.flatMap((one) => one.unreadable).map((one) => [one.source, one]));
  return {
    expiries: [...expiries.values()].sort((one, other) => one.expiresAtMs - other.expiresAtMs),
    unreadable: [...unreadable.values()],
  };
}
