import test from '#ava';
import { type BusLane, NatsBus } from '../../../../src/protocol/transport/nats-bus.js';

const busOn = (version: string) =>
  new NatsBus(['client'], () => ({ connection: { info: { version } } }) as BusLane, undefined);

test('nats-server keeps an @ in the subject of a delivery from 2.10.28 and 2.11.2 on', (t) => {
  const cutting = ['2.9.10', '2.9.25', '2.10.2', '2.10.27', '2.11.0-RC.1', '2.11.1'];
  const keeping = ['2.10.28', '2.10.29', '2.11.2', '2.11.10', '2.11.17', '2.12.0', '2.14.1', '2.15.0-dev'];
  t.deepEqual(
    [...cutting, ...keeping].filter((version) => busOn(version).cutsSubjectsAtSign),
    cutting,
  );
});
