/** The warning before broken JSON is saved. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { jsonSyntaxError } from './json-text.js';

export function JsonWarning({
  problem,
  hasIndexes = false,
}: {
  readonly problem: string;
  readonly hasIndexes?: boolean;
}) {
  return (
    <p class="warning" role="alert">
      <b>This is not valid JSON, and was not saved.</b> {problem}.
      {hasIndexes ? ' Indexes on JSON fields would not find the key.' : ''}
    </p>
  );
}

/** Returns a form's submit handler, which warns instead of saving broken JSON, and that warning with its button. */
export function useJsonCheck(
  text: string,
  previousText: string | undefined,
  save: () => Promise<void>,
): [(event: Event) => void, ComponentChildren] {
  const [checkedText, setCheckedText] = useState<string>();
  const problem = jsonSyntaxError(text, previousText === undefined ? undefined : { data: previousText });
  const submit = (event: Event): void => {
    event.preventDefault();
    setCheckedText(text);
    if (problem === undefined) void save();
  };
  if (problem === undefined || checkedText !== text) return [submit, null];
  return [
    submit,
    <div key="warning" class="json-check">
      <JsonWarning problem={problem} />
      <button type="button" class="caution" onClick={save}>
        Save anyway
      </button>
    </div>,
  ];
}
