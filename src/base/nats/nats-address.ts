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
function decodePercentEncoding(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function parseUserInfo(text: string): Pick<NatsAddress, 'user' | 'password' | 'token'> {
  const colonIndex = text.indexOf(':');
  if (colonIndex < 0) return { token: decodePercentEncoding(text) };
  return {
    user: decodePercentEncoding(text.slice(0, colonIndex)),
    password: decodePercentEncoding(text.slice(colonIndex + 1)),
  };
}

function parseHostPort(text: string): Pick<NatsAddress, 'host' | 'port'> {
  const [, ipv6Host, plainHost, port] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(text) ?? [];
  // An IPv6 address without brackets has no port.
  return { host: ipv6Host ?? plainHost ?? text, port: port === undefined ? defaultPort : Number(port) };
}

export function parseNatsAddress(text: string): NatsAddress {
  const [, scheme = '', afterScheme = ''] = /^(\s*[a-z]+:\/\/)?(.*)$/is.exec(text) ?? [];
  // The password may itself contain an @.
  const atSignIndex = afterScheme.lastIndexOf('@');
  const hostAndPort = afterScheme.slice(atSignIndex + 1).trim();
  return {
    ...parseHostPort(hostAndPort.replace(/\/.*$/, '')),
    shown: scheme.trim() + hostAndPort,
    ...(atSignIndex < 0 ? {} : parseUserInfo(afterScheme.slice(0, atSignIndex))),
  };
}

export const isLoopbackAddress = ({ host }: Pick<NatsAddress, 'host'>): boolean =>
  /^(?:localhost|::1|127(?:\.\d+){3})$/i.test(host);

/** Whether the scheme promises encryption. */
export const hasTlsScheme = ({ shown: displayAddress }: Pick<NatsAddress, 'shown'>): boolean =>
  /^(tls:|wss:\/\/)/i.test(displayAddress);

/** Explains that the address has a WebSocket scheme, or returns undefined if it has none. The text has no credentials. */
export function validateNatsAddress(text: string): string | undefined {
  const { shown: displayAddress } = parseNatsAddress(text);
  if (!/^wss?:\/\//i.test(displayAddress)) return undefined;
  return `${displayAddress}: WebSocket addresses (ws://, wss://) are not supported; use the server's TCP port, with nats:// or tls://`;
}
