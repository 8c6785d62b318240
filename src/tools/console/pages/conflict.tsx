/** Shows the stored value next to the user's, after another client has changed the key during an edit. */
import type { KeyValue } from '../messages/keys.js';
import { hexText } from './hex-text.js';
import { ask, isRefusal, pathOf } from './http-client.js';
import { markedLines, readable } from './json-text.js';
import { bytesText, countText } from './quantities.js';
import { Value } from './shown-value.js';
import { bytesOf, type Content } from './value-field.js';
import { toBase64 } from './value-forms.js';

/** `theirs` is undefined if the key was deleted. */
export type Conflict = { readonly id: string; readonly theirs: KeyValue | undefined };

export const currentValue = (bucket: string, key: string): Promise<KeyValue | undefined> =>
  ask('value', { bucket, key }).catch((error: unknown) => {
    if (isRefusal(error, 'NOT_FOUND')) return undefined;
    throw error;
  });

const contentKey = (value: KeyValue | undefined): string =>
  JSON.stringify(value?.shown.map(({ bytes, data }) => `${bytes} ${data}`).sort() ?? null);

export const isSameValue = (one: KeyValue | undefined, other: KeyValue | undefined): boolean =>
  contentKey(one) === contentKey(other);

const maxDumpedBytes = 4096;

/** The user's value as text or as a hex dump, or the reason why it is not valid. */
function textOf(content: Content): string {
  if (content.form === 'text') return readable(content.typed);
  try {
    const bytes = bytesOf(content);
    const rest = bytes.length > maxDumpedBytes ? `\n... ${bytesText(bytes.length)} in total` : '';
    return hexText(toBase64(bytes.subarray(0, maxDumpedBytes))) + rest;
  } catch (error) {
    return (error as Error).message;
  }
}

/** Highlights the lines that `other` lacks. */
function Compared({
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
        {markedLines(text, other ?? text).map(([line, isOwn], at) =>
          isOwn ? <mark key={at}>{`${line}\n`}</mark> : `${line}\n`,
        )}
      </pre>
    </div>
  );
}

type Props = {
  readonly bucket: string;
  readonly conflict: Conflict;
  readonly isNew: boolean;
  readonly hasExpired: boolean;
  readonly mine: Content;
};

export function BothValues({ bucket, conflict: { id, theirs }, isNew, hasExpired, mine }: Props) {
  const { shown = [], revision = 0 } = theirs ?? {};
  const [first] = shown;
  const isComparable = shown.length === 1 && first?.type !== 'bytes' && first?.isCut === false && mine.form === 'text';
  const [theirText, myText] = [isComparable ? readable(first.data) : undefined, textOf(mine)];
  const change = theirs === undefined ? 'deleted' : isNew ? 'created' : 'changed';
  return (
    <section class="conflict">
      <p class="warning" role="alert">
        <b>{hasExpired ? 'This key has expired' : `Another client has ${change} this key`}. Nothing was written.</b>{' '}
        Choose a value, or merge them in the editor below.
      </p>
      <div class="beside">
        <article aria-label="Theirs">
          <h3>Theirs{revision === 0 ? '' : `, revision ${countText(revision)}`}</h3>
          {theirs === undefined ? <p class="quiet">The key does not exist.</p> : null}
          {theirText === undefined ? (
            shown.map((each, at) => (
              <Value key={at} value={each} file={pathOf('file', { bucket, key: id, value: String(at) })} />
            ))
          ) : (
            <Compared text={theirText} other={myText} />
          )}
        </article>
        <article aria-label="Yours">
          <h3>Yours</h3>
          <Compared text={myText} other={theirText} isHex={mine.form !== 'text'} />
        </article>
      </div>
    </section>
  );
}
