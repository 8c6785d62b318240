/** Users with a unique e-mail address, and their sessions. */
import { createHash, randomBytes, randomUUID, scrypt, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import { isRingraftError } from 'ringraft';
import { Refusal, type Session, type Shop } from './shop.js';

const hashPassword = (password: string, salt: string) =>
  promisify<string, string, number, Buffer>(scrypt)(password, salt, 32);

/** Only the hash is stored, so a backup or an export contains no usable token. */
const sessionKey = (token: string) => createHash('sha256').update(token).digest('hex');

export async function register({ users }: Shop, email: string, password: string): Promise<string> {
  const userId = randomUUID();
  const salt = randomBytes(16).toString('hex');
  const user = { email: email.toLowerCase(), salt, passwordHash: (await hashPassword(password, salt)).toString('hex') };
  try {
    // With a request id, the client can resend a write whose response was lost.
    await users.create(userId, user, { requestId: userId });
  } catch (error) {
    if (isRingraftError(error, 'NOT_UNIQUE')) throw new Refusal(409, 'this e-mail address is taken');
    throw error;
  }
  return userId;
}

/** Returns the token of a new session, which expires with the bucket's TTL. */
export async function logIn({ users, sessions }: Shop, email: string, password: string): Promise<string> {
  const user = await users.findOne({ email: email.toLowerCase() });
  const hash = await hashPassword(password, user?.value.salt ?? '');
  if (user === undefined || !timingSafeEqual(hash, Buffer.from(user.value.passwordHash, 'hex'))) {
    throw new Refusal(401, 'wrong e-mail address or password');
  }
  const token = randomUUID();
  await sessions.put(sessionKey(token), { userId: user.key }, { requestId: randomUUID() });
  return token;
}

export async function sessionOf({ sessions }: Shop, token: string): Promise<Session> {
  const session = await sessions.get(sessionKey(token));
  if (session === undefined) throw new Refusal(401, 'log in first');
  return session.value;
}

/** Without `keepTtl`, every write would restart the TTL, and an active session would never end. */
export async function rememberViewed({ sessions }: Shop, token: string, sku: string): Promise<void> {
  const options = { keepTtl: true, requestId: randomUUID() };
  await sessions.update(sessionKey(token), (session) => ({ ...session, lastViewed: sku }), options);
}
