/** Shows the stored value next to the user's, after another client has changed the key during an edit. */
import type { KeyWithDisplayValues } from '../../messages/keys.js';
import { isApiError, queryUrlOf, sendQuery } from '../api/http-client.js';
import { bytesText, countText } from '../quantities.js';
import { hexDumpOf } from './hex-text.js';
import { indentIfJson, markUniqueLines } from './json-text.js';
import { bytesOf, type EditorContent } from './value-field.js';
import { toBase64 } from './value-formats.js';
import { ValueView } from './value-view.js';

/** `theirs` is undefined if the key was deleted. */
export type EditConflict = { readonly id: string; readonly theirs: KeyWithDisplayValues | undefined };

export const fetchCurrentValue = (bucket: string, key: string): Promise<KeyWithDisplayValues | undefined> =>
  sendQuery('value', { bucket, key }).catch((error: unknown) => {
    if (isApiError(error, 'NOT_FOUND')) return undefined;
    throw error;
  });

const contentFingerprint = (value: KeyWithDisplayValues | undefined): string =>
  JSON.stringify(value?.shown.map(({ bytes, data }) => `${bytes} ${data}`).sort() ?? null);

export const isSameValue = (a: KeyWithDisplayValues | undefined, b: KeyWithDisplayValues | undefined): boolean =>
  contentFingerprint(a) === contentFingerprint(b);

const maxDumpedBytes = 4096;

/** The user's value as text or as a hex dump, or the reason why it is not valid. */
function textOf(content: EditorContent): string {
  if (content.form === 'text') return indentIfJson(content.text);
  try {
    const bytes = bytesOf(content);
    const truncationNote = bytes.length > maxDumpedBytes ? `\n... ${bytesText(bytes.length)} in total` : '';
    return hexDumpOf(toBase64(bytes.subarray(0, maxDumpedBytes))) + truncationNote;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Highlights the lines that `other` lacks. */
function DiffView({
  text,
  other,
  isHex = false,
}: {
  readonly text: string;
  readonly other: string | undefined;
  readonly isHex?: boolean;
}) {
  return (
    <div class="value">
      <pre class={isHex ? 'bytes' : 'text'}>
        {markUniqueLines(text, other ?? text).map(([line, isUnique], index) =>
          isUnique ? <mark key={index}>{`${line}\n`}</mark> : `${line}\n`,
        )}
      </pre>
    </div>
  );
}

type Props = {
  readonly bucket: string;
  readonly conflict: EditConflict;
  readonly isNew: boolean;
  readonly hasExpired: boolean;
  readonly mine: EditorContent;
};

export function ConflictView({ bucket, conflict: { id, theirs }, isNew, hasExpired, mine }: Props) {
  const { shown = [], revision = 0 } = theirs ?? {};
  const [firstValue] = shown;
  const isComparable =
    shown.length === 1 && firstValue?.type !== 'bytes' && firstValue?.isCut === false && mine.form === 'text';
  const [theirText, myText] = [isComparable ? indentIfJson(firstValue.data) : undefined, textOf(mine)];
  const changeVerb = theirs === undefined ? 'deleted' : isNew ? 'created' : 'changed';
  return (
    <section class="conflict">
      <p class="warning" role="alert">
        <b>{hasExpired ? 'This key has expired' : `Another client has ${changeVerb} this key`}. Nothing was written.</b>{' '}
        Choose a value, or merge them in the editor below.
      </p>
      <div class="beside">
        <article aria-label="Theirs">
          <h3>Theirs{revision === 0 ? '' : `, revision ${countText(revision)}`}</h3>
          {theirs === undefined ? <p class="quiet">The key does not exist.</p> : null}
          {theirText === undefined ? (
            shown.map((sibling, index) => (
              <ValueView
                key={index}
                value={sibling}
                downloadUrl={queryUrlOf('file', { bucket, key: id, value: String(index) })}
              />
            ))
          ) : (
            <DiffView text={theirText} other={myText} />
          )}
        </article>
        <article aria-label="Yours">
          <h3>Yours</h3>
          <DiffView text={myText} other={theirText} isHex={mine.form !== 'text'} />
        </article>
      </div>
    </section>
  );
}
