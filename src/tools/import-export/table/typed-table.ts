/** Opens a table for `--types auto`, which reads it twice: a column's type depends on all of its cells. */
import { shellQuote } from '../../../base/text/index.js';
import type { ImportSource, RecordGroups } from '../record.js';
import { type OpenedTable, openTable, type TableReaderOptions } from './table-records.js';

export type TextPasses = {
  readonly first: AsyncIterable<string>;
  /** Must be read after `first` has ended. */
  readonly second: AsyncIterable<string>;
  close(): Promise<void>;
};

/** No record is passed on before the first pass has reached the end of the file. */
export async function openTypedTable(passes: TextPasses, options: TableReaderOptions): Promise<ImportSource> {
  const silentOptions = { ...options, notify: () => {}, onSkipped: () => {} };
  const firstPass = await openTable(passes.first, silentOptions).catch(async (error: unknown) => {
    await passes.close();
    throw error;
  });
  let secondPass: OpenedTable | undefined;
  async function* records(): RecordGroups {
    try {
      // The empty groups let the caller notice Ctrl-C.
      for await (const _ of firstPass.records) yield [];
      const survey = firstPass.columns?.survey;
      for (const text of survey?.detectionNotices() ?? []) options.notify(text);
      secondPass = await openTable(passes.second, { ...options, detectedTypes: survey?.types ?? new Map() });
      yield* secondPass.records;
    } finally {
      await passes.close();
    }
  }
  // The few rows of a rejects file may suggest other types.
  const reimportOptions = (): string | undefined => {
    const types = secondPass?.columns?.typesOptionItems ?? [];
    const quoting = secondPass?.reimportOptions?.();
    const flags = [
      ...(quoting === undefined ? [] : [quoting]),
      ...(types.length === 0 ? [] : [`--types ${shellQuote(types.join())}`]),
    ];
    return flags.length === 0 ? undefined : flags.join(' ');
  };
  return {
    description: firstPass.description,
    rejectsFraming: firstPass.rejectsFraming,
    records: records(),
    reimportOptions,
  };
}
