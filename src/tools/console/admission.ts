/**
 * Access control for the web console. The console has the permissions of the user who started it, and any web page in a
 * browser on this machine can send requests to it. Therefore:
 *
 * 1. Every URL path starts with a token that is printed only to the terminal. There are no cookies, which a browser
 *    would send automatically.
 * 2. `Host` must be a loopback name, which defeats DNS rebinding.
 * 3. `Origin`, if the browser sends it, must be the console's own.
 */
import { createHash, timingSafeEqual } from 'node:crypto';

export type AccessRefusal = { readonly status: 403; readonly text: string };

export type AdmittedRequest = {
  /** The path after the token, without the leading slash. */
  readonly path: string;
  readonly query: URLSearchParams;
};

export type RequestHead = {
  readonly url: string | undefined;
  readonly host: string | undefined;
  readonly origin: string | undefined;
};

/** Any port is allowed, because the user may connect through a tunnel from another machine. */
const loopbackHostPattern = /^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i;

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

/** Compares in constant time. */
const matchesToken = (providedToken: string, token: string): boolean =>
  timingSafeEqual(digest(providedToken), digest(token));

const forbidden = (text: string): AccessRefusal => ({ status: 403, text });

export function admit({ url = '', host = '', origin }: RequestHead, token: string): AdmittedRequest | AccessRefusal {
  if (!loopbackHostPattern.test(host))
    return forbidden('the console accepts requests only for the hosts 127.0.0.1 and localhost');
  if (origin !== undefined && origin !== `http://${host}`)
    return forbidden('the console does not accept cross-origin requests');
  const [, providedToken = '', path = '/', query] = /^\/([^/?]*)(\/[^?]*)?(?:\?(.*))?$/.exec(url) ?? [];
  if (!matchesToken(providedToken, token))
    return forbidden('missing or invalid token: open the full address that `kvctl ui` printed');
  return { path: path.slice(1), query: new URLSearchParams(query) };
}
