/** The input for a value: text, hex, base64 or a file upload. */
import { useState } from 'preact/hooks';
import type { DisplayValue } from '../../messages/keys.js';
import { messageOf } from '../api/http-client.js';
import { bytesText } from '../quantities.js';
import { hexDumpOf } from './hex-text.js';
import { editableFormOf, formatBytesAs, parseBytes, type ValueInputFormat } from './value-formats.js';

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

/** The initial content of the editor. A value that is shown only in part can only be replaced by a file. */
export const contentOf = (values: readonly DisplayValue[]): EditorContent =>
  values.some(({ isCut }) => isCut) ? { form: 'file', file: undefined } : editableFormOf(values);

/** Throws an error with a message for the user if the content is invalid. */
export function bytesOf(content: EditorContent): Uint8Array {
  if (content.form !== 'file') return parseBytes(content.form, content.text, content.lineEnd);
  if (content.file === undefined) throw new Error('Choose a file.');
  return content.file;
}

const maxDumpedBytes = 4096;

/** Valid content as text, or as the hex dump of its beginning. */
export function displayTextOf(content: EditorContent): string {
  if (content.form === 'text') return content.text;
  const bytes = bytesOf(content);
  const truncationNote = bytes.length > maxDumpedBytes ? `\n... ${bytesText(bytes.length)} in total` : '';
  return hexDumpOf(bytes.subarray(0, maxDumpedBytes).toBase64()) + truncationNote;
}

const formatLabels = { text: 'Text', hex: 'Hex', base64: 'Base64', file: 'A file' } as const;

type Props = {
  readonly content: EditorContent;
  readonly onContent: (content: EditorContent) => void;
  readonly hasFocus: boolean;
  readonly isReadOnly: boolean;
};

export function ValueField({ content, onContent, hasFocus, isReadOnly }: Props) {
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
            readOnly={isReadOnly}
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
