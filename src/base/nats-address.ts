/** Parses NATS server addresses: `nats://user:password@host:4222`, `tls://host`, `host:4222`, `token@host`. */

export type NatsAddress = {
  /** A name or an IP address, without brackets. */
  readonly host: string;
  readonly port: number;
  /** The address without user, password and token. It is safe for output, logs and process lists. */
  readonly shown: string;
  readonly user?: string;
  readonly password?: string;
  readonly token?: string;
};

const defaultPort = 4222;

/** Decodes percent encoding. Text that is not validly encoded is taken literally. */
function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function accessIn(text: string): Pick<NatsAddress, 'user' | 'password' | 'token'> {
  const colon = text.indexOf(':');
  if (colon < 0) return { token: decoded(text) };
  return { user: decoded(text.slice(0, colon)), password: decoded(text.slice(colon + 1)) };
}

function placeIn(text: string): Pick<NatsAddress, 'host' | 'port'> {
  const [, bracketed, plain, port] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(text) ?? [];
  // An IPv6 address without brackets has no port.
  return { host: bracketed ?? plain ?? text, port: port === undefined ? defaultPort : Number(port) };
}

export function parseNatsAddress(text: string): NatsAddress {
  const [, scheme = '', rest = ''] = /^(\s*[a-z]+:\/\/)?(.*)$/is.exec(text) ?? [];
  // The password may itself contain an @.
  const at = rest.lastIndexOf('@');
  const place = rest.slice(at + 1).trim();
  return {
    ...placeIn(place.replace(/\/.*$/, '')),
    shown: scheme.trim() + place,
    ...(at < 0 ? {} : accessIn(rest.slice(0, at))),
  };
}

/** Whether the scheme promises encryption. */
export const hasTlsScheme = ({ shown }: Pick<NatsAddress, 'shown'>): boolean => /^(tls:|wss:\/\/)/i.test(shown);

/** Explains that the address has a WebSocket scheme, or returns undefined if it has none. The text has no credentials. */
export function whyNotNatsAddress(text: string): string | undefined {
  const { shown } = parseNatsAddress(text);
  if (!/^wss?:\/\//i.test(shown)) return undefined;
  return `${shown}: WebSocket addresses (ws://, wss://) are not supported; use the server's TCP port, with nats:// or tls://`;
}
