/** Loads and formats the number of keys and the size of buckets. */
import { useEffect, useState } from 'preact/hooks';
import type { ShownSize } from '../messages/buckets.js';
import { ask, pause, untilAnswered } from './http-client.js';
import { bytesText, countText } from './quantities.js';

export type Measured = { readonly answer?: ShownSize | undefined; readonly failure?: string | undefined };

/** A count that an error has ended is repeated after this time. */
export const recountMs = 5000;

/** Measures one bucket after the other, because each measurement is a scan. */
export function useSizes(names: readonly string[]): ReadonlyMap<string, Measured> {
  const [sizes, setSizes] = useState<ReadonlyMap<string, Measured>>(new Map());
  const [rounds, setRounds] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    const run = async (): Promise<void> => {
      let hasProblem = false;
      for (const bucket of names.filter((name) => sizes.get(name)?.answer === undefined || sizes.get(name)?.failure)) {
        const note = (measured: Measured): void => setSizes((old) => new Map(old).set(bucket, measured));
        const answer = await untilAnswered(
          () => ask('size', { bucket }, signal),
          signal,
          (failure) => note({ failure }),
        );
        if (answer !== undefined) note({ answer, failure: answer.problem });
        hasProblem ||= answer?.problem !== undefined;
      }
      if (!hasProblem) return;
      await pause(recountMs, signal);
      if (!signal.aborted) setRounds(rounds + 1);
    };
    setSizes((old) => new Map([...old].filter(([name]) => names.includes(name))));
    void run();
    return () => control.abort();
  }, [names.join(' '), rounds]);
  return sizes;
}

function textOf({ answer, failure }: Measured, format: (size: ShownSize) => string | undefined): string {
  if (answer === undefined) return failure === undefined ? '...' : 'unknown';
  const text = answer.isComplete || answer.keys > 0 ? format(answer) : undefined;
  if (text === undefined) return 'unknown';
  return answer.isComplete ? text : `≥ ${text}`;
}

export const keysText = (measured: Measured = {}): string => textOf(measured, ({ keys }) => countText(keys));

export const sizeText = (measured: Measured = {}): string =>
  textOf(measured, ({ bytes }) => (bytes === null ? undefined : bytesText(bytes)));
