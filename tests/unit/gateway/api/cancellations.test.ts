/** Goal: a cancellation reaches only the requests that its subject covers, whichever arrives first, in bounded memory. */
import test from '#ava';
import { Cancellations, cancelKeyOf } from '../../../../src/gateway/api/cancellations.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { cancelHeader, cancelIdHeader } from '../../../../src/protocol/wire/index.js';

const message = (subject: string, header: string, id: string) => ({ subject, headers: { [header]: id } }) as BusMessage;
const keyOf = (id: string) => cancelKeyOf(message('kv.watch.b.web.>', cancelIdHeader, id), 'kv.watch.') as string;
const cancel = (cancellations: Cancellations, id: string, keys = 'web.>'): void =>
  cancellations.receive(message(`kv.watch-at.b.${keys}`, cancelHeader, id), 'kv.watch-at.');

test('a cancellation ends earlier and later attempts with its id and its keys', (t) => {
  const cancellations = new Cancellations();
  let ended = 0;
  const add = (): void => cancellations.add(keyOf('x'), { cancel: () => void ended++ });
  add();
  add();
  cancel(cancellations, 'y');
  cancel(cancellations, 'x', 'mail.>');
  t.is(ended, 0);
  cancel(cancellations, 'x');
  add();
  t.is(ended, 3);
});

test('old cancellations and holders are forgotten, and a long id is refused', (t) => {
  const cancellations = new Cancellations();
  let ended = 0;
  for (let id = 0; id < 2000; id++) cancellations.retain(keyOf(`${id}`), { cancel: () => void ended++ });
  for (let id = 0; id < 2000; id++) cancel(cancellations, `${id}`);
  t.deepEqual([ended, cancellations.has(keyOf('0')), cancellations.has(keyOf('1999'))], [256, false, true]);
  t.throws(() => keyOf('x'.repeat(65)), { code: 'BAD_REQUEST' });
});
