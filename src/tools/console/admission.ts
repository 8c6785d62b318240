/**
 * Who may ask the console anything. It has the rights of whoever started it, and any page in any browser on this machine can send requests
 * to it. So:
 *
 * 1. Every address begins with a token that only the terminal was told. There are no cookies, which a browser would send by itself.
 * 2. `Host` is a name of this machine: a foreign name that was made to lead here does not get in (DNS rebinding).
 * 3. `Origin`, where a browser sends one, is the console's own.
 */
import { createHash, timingSafeEqual } from 'node:crypto';

export type Refusal = { readonly status: 403; readonly text: string };

export type Admitted = {
  /** Behind the token, without its slash. */
  readonly path: string;
  readonly query: URLSearchParams;
};

export type Asked = {
  readonly url: string | undefined;
  readonly host: string | undefined;
  readonly origin: string | undefined;
};

/** The port may be another one: somebody's tunnel from another machine. */
const localHost = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i;

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

/** Takes as long whatever is wrong. */
const isSame = (given: string, token: string): boolean => timingSafeEqual(digest(given), digest(token));

const refused = (text: string): Refusal => ({ status: 403, text });

export function admit({ url = '', host = '', origin }: Asked, token: string): Admitted | Refusal {
  if (!localHost.test(host)) return refused('the console answers to 127.0.0.1 and localhost only');
  if (origin !== undefined && origin !== `http://${host}`) return refused('another page may not ask the console');
  const [, given = '', path = '/', query] = /^\/([^/?]*)(\/[^?]*)?(?:\?(.*))?$/.exec(url) ?? [];
  if (!isSame(given, token)) return refused('open the address that `kvctl ui` printed: it has a token in it');
  return { path: path.slice(1), query: new URLSearchParams(query) };
}
