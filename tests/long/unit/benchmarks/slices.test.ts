/** Goal: rounds are mirrored and rotated, and a measurement is divided into whole cycles of slices. */
import test from '#ava';
import { orderOfRound, planSlices, rotate, sliceSecondsFor } from '../../../harness/benchmarks/slices.js';

test('each system goes first once', (t) => {
  const orders = [0, 1, 2, 3].map((repeat) => rotate(['a', 'b', 'c'], repeat).join(''));
  t.deepEqual(orders, ['abc', 'bca', 'cab', 'abc']);
  t.deepEqual(rotate([], 1), []);
});

test('every second round is mirrored, and the members of a group stay neighbours and change places', (t) => {
  const orders = Array.from({ length: 8 }, (_, round) => orderOfRound([['a', 'A'], ['b', 'B'], ['c']], round).join(''));
  t.deepEqual(orders, ['aAbBc', 'cBbAa', 'AaBbc', 'cbBaA', 'bBcaA', 'AacBb', 'BbcAa', 'aAcbB']);
});

test('the slices fill the time exactly, in whole cycles', (t) => {
  t.deepEqual(planSlices(5, 0.25), { rounds: 20, sliceSeconds: 0.25 });
  t.deepEqual(planSlices(1.5, 0.25), { rounds: 8, sliceSeconds: 0.1875 });
  t.deepEqual(planSlices(0.5, 5), { rounds: 4, sliceSeconds: 0.125 });
  t.is(planSlices(8.4, 0.3).rounds, 28);
});

test('a slice lasts ten latencies of the slowest member, but is not lengthened beyond 2 s', (t) => {
  const lengths = [[], [1, 20], [1, 100], [900]].map((latenciesMs) =>
    sliceSecondsFor(planSlices(5, 0.25), latenciesMs),
  );
  t.deepEqual(lengths, [0.25, 0.25, 1, 2]);
  t.is(sliceSecondsFor(planSlices(20, 5), [900]), 5);
});
