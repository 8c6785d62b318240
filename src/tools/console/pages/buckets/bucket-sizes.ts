/** Loads and formats the number of keys and the size of buckets. */
import { useEffect, useState } from 'preact/hooks';
import type { BucketSizeView } from '../../messages/buckets.js';
import { delayUntilVisible, retryRead, sendQuery } from '../api/http-client.js';
import { bytesText, countText } from '../quantities.js';

export type SizeMeasurement = { readonly response?: BucketSizeView | undefined; readonly failure?: string | undefined };

/** A count that an error has ended is repeated after this time. */
export const recountDelayMs = 5000;

/** Measures one bucket after the other, because each measurement is a scan. */
export function useBucketSizes(names: readonly string[]): ReadonlyMap<string, SizeMeasurement> {
  const [sizes, setSizes] = useState<ReadonlyMap<string, SizeMeasurement>>(new Map());
  const [retryCount, setRetryCount] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const run = async (): Promise<void> => {
      let hasProblem = false;
      for (const bucket of names.filter(
        (name) => sizes.get(name)?.response === undefined || sizes.get(name)?.failure,
      )) {
        const record = (measurement: SizeMeasurement): void =>
          setSizes((previous) => new Map(previous).set(bucket, measurement));
        const response = await retryRead(
          () => sendQuery('size', { bucket }, signal),
          signal,
          (failure) => record({ failure }),
        );
        if (response !== undefined) record({ response, failure: response.problem });
        hasProblem ||= response?.problem !== undefined;
      }
      if (!hasProblem) return;
      await delayUntilVisible(recountDelayMs, signal);
      if (!signal.aborted) setRetryCount(retryCount + 1);
    };
    setSizes((previous) => new Map([...previous].filter(([name]) => names.includes(name))));
    void run();
    return () => controller.abort();
  }, [names.join(' '), retryCount]);
  return sizes;
}

function textOf({ response, failure }: SizeMeasurement, format: (size: BucketSizeView) => string | undefined): string {
  if (response === undefined) return failure === undefined ? '...' : 'unknown';
  const text = response.isComplete || response.keys > 0 ? format(response) : undefined;
  if (text === undefined) return 'unknown';
  return response.isComplete ? text : `≥ ${text}`;
}

export const keyCountText = (measurement: SizeMeasurement = {}): string =>
  textOf(measurement, ({ keys }) => countText(keys));

export const sizeText = (measurement: SizeMeasurement = {}): string =>
  textOf(measurement, ({ bytes }) => (bytes === null ? undefined : bytesText(bytes)));
