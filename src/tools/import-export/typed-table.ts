/** Opens a table for `--types auto`, which reads it twice: a column's type depends on all of its cells. */
import { shellWord } from '../../base/text/index.js';
import type { Groups, Opened } from './record.js';
import { type OpenedTable, openTable, type TableReaderOptions } from './table-records.js';

export type TextPasses = {
  readonly first: AsyncIterable<string>;
  /** Must be read after `first` has ended. */
  readonly second: AsyncIterable<string>;
  close(): Promise<void>;
};

/** No record is passed on before the first pass has reached the end of the file. */
export async function openTypedTable(passes: TextPasses, options: TableReaderOptions): Promise<Opened> {
  const quiet = { ...options, note: () => {}, onLeftOut: () => {} };
  const first = await openTable(passes.first, quiet).catch(async (error: unknown) => {
    await passes.close();
    throw error;
  });
  let second: OpenedTable | undefined;
  async function* records(): Groups {
    try {
      // The empty groups let the caller notice Ctrl-C.
      for await (const _ of first.records) yield [];
      const survey = first.columns?.survey;
      for (const text of survey?.notesOfDetection() ?? []) options.note(text);
      second = await openTable(passes.second, { ...options, detectedTypes: survey?.types ?? new Map() });
      yield* second.records;
    } finally {
      await passes.close();
    }
  }
  // The few rows of a rejects file may suggest other types.
  const optionsToRepeat = (): string | undefined => {
    const types = second?.columns?.typeItems ?? [];
    const quoting = second?.optionsToRepeat?.();
    const words = [
      ...(quoting === undefined ? [] : [quoting]),
      ...(types.length === 0 ? [] : [`--types ${shellWord(types.join())}`]),
    ];
    return words.length === 0 ? undefined : words.join(' ');
  };
  return { what: first.what, frame: first.frame, records: records(), optionsToRepeat };
}
