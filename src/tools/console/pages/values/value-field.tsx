/** The input for a value: text, hex, base64 or a file upload. */
import { useState } from 'preact/hooks';
import type { KeyWithDisplayValues } from '../../messages/keys.js';
import { messageOf } from '../api/http-client.js';
import { bytesText } from '../quantities.js';
import { formatBytesAs, fromBase64, parseBytes, type ValueInputFormat } from './value-formats.js';

export type EditorContent =
  | { readonly form: ValueInputFormat; readonly text: string; readonly lineEnd: string }
  /** `file` is undefined until the user chooses one. */
  | { readonly form: 'file'; readonly file: Uint8Array | undefined };

/** The maximum upload size. It is far above the maximum value size, and still fits in a request body. */
const maxFileBytes = 4_000_000;

const contentFromBytes = (form: ValueInputFormat, bytes: Uint8Array): EditorContent | undefined => {
  const text = formatBytesAs(form, bytes);
  return text === undefined ? undefined : { form, text, lineEnd: text.includes('\r\n') ? '\r\n' : '\n' };
};

/** Returns the initial content of the editor. Siblings are concatenated, so that the user can merge them. */
export function contentOf(value: KeyWithDisplayValues | undefined): EditorContent {
  const displayValues = value?.shown ?? [];
  if (displayValues.some(({ isCut }) => isCut)) return { form: 'file', file: undefined };
  const [firstValue] = displayValues;
  const bytes =
    firstValue?.type === 'bytes'
      ? fromBase64(firstValue.data)
      : new TextEncoder().encode(displayValues.map(({ data }) => data).join('\n'));
  const textContent = firstValue?.type === 'bytes' ? undefined : contentFromBytes('text', bytes);
  return textContent ?? (contentFromBytes('hex', bytes) as EditorContent);
}

/** Throws an error with a message for the user if the content is invalid. */
export function bytesOf(content: EditorContent): Uint8Array {
  if (content.form !== 'file') return parseBytes(content.form, content.text, content.lineEnd);
  if (content.file === undefined) throw new Error('Choose a file.');
  return content.file;
}

const formatLabels = { text: 'Text', hex: 'Hex', base64: 'Base64', file: 'A file' } as const;

type Props = {
  readonly content: EditorContent;
  readonly onContent: (content: EditorContent) => void;
  readonly hasFocus: boolean;
};

export function ValueField({ content, onContent, hasFocus }: Props) {
  const [failure, setFailure] = useState<string>();
  const chooseFormat = (form: EditorContent['form']): void => {
    setFailure(undefined);
    if (form === 'file') {
      onContent({ form, file: undefined });
      return;
    }
    try {
      const bytes = content.form === 'file' && content.file === undefined ? new Uint8Array() : bytesOf(content);
      const converted = contentFromBytes(form, bytes);
      if (converted === undefined)
        setFailure('These bytes cannot be edited as text without changing them. Use hex or base64.');
      else onContent(converted);
    } catch (error) {
      setFailure(messageOf(error));
    }
  };
  const loadFile = async (file: File | undefined): Promise<void> => {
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
          const form = currentTarget.value as EditorContent['form'];
          // Reset the selector to the current format, because the conversion to the chosen one may fail.
          currentTarget.value = content.form;
          chooseFormat(form);
        }}
      >
        {Object.entries(formatLabels).map(([form, name]) => (
          <option key={form} value={form}>
            {name}
          </option>
        ))}
      </select>
      {content.form === 'file' ? (
        <label>
          <span>Value</span>
          <input type="file" onChange={({ currentTarget }) => loadFile(currentTarget.files?.[0])} />
        </label>
      ) : (
        <label>
          <span>Value</span>
          <textarea
            rows={12}
            value={content.text}
            onInput={({ currentTarget }) => onContent({ ...content, text: currentTarget.value })}
            ref={(area) => (hasFocus && document.activeElement === document.body ? area?.focus() : undefined)}
            spellcheck={false}
          />
        </label>
      )}
      {failure === undefined ? null : <p class="failure">{failure}</p>}
    </div>
  );
}
