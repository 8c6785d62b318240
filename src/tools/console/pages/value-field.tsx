/** The input for a value: text, hex, base64 or a file upload. */
import { useState } from 'preact/hooks';
import type { KeyValue } from '../messages/keys.js';
import { messageOf } from './http-client.js';
import { bytesText } from './quantities.js';
import { bytesIn, type Form, fromBase64, written } from './value-forms.js';

export type Content =
  | { readonly form: Form; readonly typed: string; readonly lineEnd: string }
  /** `file` is undefined until the user chooses one. */
  | { readonly form: 'file'; readonly file: Uint8Array | undefined };

/** The maximum upload size. It is far above the maximum value size, and still fits in a request body. */
const maxFileBytes = 4_000_000;

const contentIn = (form: Form, bytes: Uint8Array): Content | undefined => {
  const typed = written(form, bytes);
  return typed === undefined ? undefined : { form, typed, lineEnd: typed.includes('\r\n') ? '\r\n' : '\n' };
};

/** Returns the initial content of the editor. Siblings are concatenated, so that the user can merge them. */
export function contentOf(value: KeyValue | undefined): Content {
  const shown = value?.shown ?? [];
  if (shown.some(({ isCut }) => isCut)) return { form: 'file', file: undefined };
  const [first] = shown;
  const bytes =
    first?.type === 'bytes'
      ? fromBase64(first.data)
      : new TextEncoder().encode(shown.map(({ data }) => data).join('\n'));
  const asText = first?.type === 'bytes' ? undefined : contentIn('text', bytes);
  return asText ?? (contentIn('hex', bytes) as Content);
}

/** Throws an error with a message for the user if the content is invalid. */
export function bytesOf(content: Content): Uint8Array {
  if (content.form !== 'file') return bytesIn(content.form, content.typed, content.lineEnd);
  if (content.file === undefined) throw new Error('Choose a file.');
  return content.file;
}

const names = { text: 'Text', hex: 'Hex', base64: 'Base64', file: 'A file' } as const;

type Props = {
  readonly content: Content;
  readonly onContent: (content: Content) => void;
  readonly hasFocus: boolean;
};

export function ValueField({ content, onContent, hasFocus }: Props) {
  const [failure, setFailure] = useState<string>();
  const choose = (form: Content['form']): void => {
    setFailure(undefined);
    if (form === 'file') {
      onContent({ form, file: undefined });
      return;
    }
    try {
      const bytes = content.form === 'file' && content.file === undefined ? new Uint8Array() : bytesOf(content);
      const next = contentIn(form, bytes);
      if (next === undefined)
        setFailure('These bytes cannot be edited as text without changing them. Use hex or base64.');
      else onContent(next);
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  const take = async (file: File | undefined): Promise<void> => {
    const isTooLarge = file !== undefined && file.size > maxFileBytes;
    setFailure(isTooLarge ? `The file is too large for a value (${bytesText(file.size)}).` : undefined);
    const bytes = file === undefined || isTooLarge ? undefined : new Uint8Array(await file.arrayBuffer());
    onContent({ form: 'file', file: bytes });
  };
  return (
    <div class="value-field">
      <select
        aria-label="Input format"
        value={content.form}
        onChange={({ currentTarget }) => {
          const form = currentTarget.value as Content['form'];
          // Reset the selector to the current format, because the conversion to the chosen one may fail.
          currentTarget.value = content.form;
          choose(form);
        }}
      >
        {Object.entries(names).map(([form, name]) => (
          <option key={form} value={form}>
            {name}
          </option>
        ))}
      </select>
      {content.form === 'file' ? (
        <label>
          <span>Value</span>
          <input type="file" onChange={({ currentTarget }) => take(currentTarget.files?.[0])} />
        </label>
      ) : (
        <label>
          <span>Value</span>
          <textarea
            rows={12}
            value={content.typed}
            onInput={({ currentTarget }) => onContent({ ...content, typed: currentTarget.value })}
            ref={(area) => (hasFocus && document.activeElement === document.body ? area?.focus() : undefined)}
            spellcheck={false}
          />
        </label>
      )}
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </div>
  );
}
