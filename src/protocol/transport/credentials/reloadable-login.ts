/**
 * A login that can be replaced while connections use it. Connection options are copied on their way to a connection, so
 * they carry a reference to it. The key is a symbol, which survives a spread and is no part of the public options.
 */
import type { NatsOptions } from '../nats-options.js';

export type LoginFields = Pick<NatsOptions, 'user' | 'password' | 'token' | 'credentialsFile' | 'nkeySeedFile' | 'tls'>;

/** `current` is replaced at every reload, even if its fields stay the same. */
export type ReloadableLogin = { current: LoginFields };

const reloadableLoginKey = Symbol('reloadable login');

/** Fields that are not set are present as undefined, so that they override those of an earlier login. */
export function loginFieldsOf({ user, password, token, credentialsFile, nkeySeedFile, tls }: LoginFields): LoginFields {
  return { user, password, token, credentialsFile, nkeySeedFile, tls };
}

export const withReloadableLogin = <Options extends object>(options: Options, login: ReloadableLogin): Options => ({
  ...options,
  [reloadableLoginKey]: login,
});

/** Returns undefined if the login of these options cannot be reloaded. */
export const currentLoginOf = (options: object): LoginFields | undefined =>
  (options as { readonly [reloadableLoginKey]?: ReloadableLogin })[reloadableLoginKey]?.current;
