/** Shows the stored value next to the user's, after a write has found another version than the page showed. */
import { type FieldState, type KeyState, missingFieldVersion, missingKeyVersion } from '../../messages/keys.js';
import type { KeyChange } from '../../messages/requests.js';
import { queryUrlOf } from '../api/http-client.js';
import { countText } from '../quantities.js';
import { indentIfJson, markUniqueLines } from './json-text.js';
import { ValueView } from './value-view.js';

export type Write = {
  readonly change: KeyChange;
  /** The version that the page showed when the user began. */
  readonly version: string;
  /** What a conflict shows as the user's side. */
  readonly mine: string;
};

export type WriteConflict = {
  readonly write: Write;
  readonly theirs: FieldState & Partial<KeyState>;
  /** Undefined if `theirs` is the whole key. */
  readonly field: string | undefined;
  /** Whether an earlier attempt got no response, so that `theirs` may be its result. */
  readonly isRepeat: boolean;
};

/** Highlights the lines that `other` lacks. */
function DiffView({ text, other = text }: { readonly text: string; readonly other: string | undefined }) {
  return (
    <div class="value">
      <pre class="text">
        {markUniqueLines(text, other).map(([line, isUnique], index) =>
          isUnique ? <mark key={index}>{`${line}\n`}</mark> : `${line}\n`,
        )}
      </pre>
    </div>
  );
}

function headlineOf({ write: { version }, theirs, field, isRepeat }: WriteConflict): string {
  const noun = field === undefined ? 'key' : 'field';
  if (isRepeat) return 'Your earlier attempt may have been saved, so this one was not.';
  if (theirs.shown.length === 0) return `This ${noun} has been deleted, or has expired. Nothing was written.`;
  const isNew = version === missingKeyVersion || version === missingFieldVersion;
  return `${isNew ? `This ${noun} already exists` : `Another client has changed this ${noun}`}. Nothing was written.`;
}

type Props = {
  readonly bucket: string;
  readonly id: string;
  readonly conflict: WriteConflict;
  readonly mine: string;
  readonly isBusy: boolean;
  readonly onOverwrite: (version: string) => void;
  readonly onKeepTheirs: () => void;
};

export function ConflictView({ bucket, id, conflict, mine, isBusy, onOverwrite, onKeepTheirs }: Props) {
  const { write, theirs, field } = conflict;
  const { shown, version, revision = 0 } = theirs;
  const [firstValue] = shown;
  const isComparable =
    write.change.op === 'put' && shown.length === 1 && firstValue?.type !== 'bytes' && firstValue?.isCut === false;
  const [theirText, myText] = [isComparable ? indentIfJson(firstValue.data) : undefined, indentIfJson(mine)];
  const isDeletion = write.change.op === 'delete' || write.change.op === 'drop';
  return (
    <section class="conflict">
      <p class="warning" role="alert">
        <b>{headlineOf(conflict)}</b>
      </p>
      <div class="beside">
        <article aria-label="Theirs">
          <h3>Theirs{revision === 0 ? '' : `, revision ${countText(revision)}`}</h3>
          {shown.length === 0 ? <p class="quiet">No value.</p> : null}
          {theirText === undefined ? (
            shown.map((sibling, index) => (
              <ValueView
                key={index}
                value={sibling}
                downloadUrl={queryUrlOf('file', { bucket, key: id, field, value: String(index) })}
              />
            ))
          ) : (
            <DiffView text={theirText} other={myText} />
          )}
        </article>
        <article aria-label="Yours">
          <h3>Yours</h3>
          <DiffView text={myText} other={theirText} />
        </article>
      </div>
      <div class="actions">
        {isDeletion && shown.length === 0 ? null : (
          <button type="button" class="caution" disabled={isBusy} onClick={() => onOverwrite(version)}>
            {isDeletion ? 'Delete anyway' : 'Save yours'}
          </button>
        )}
        <button type="button" disabled={isBusy} onClick={onKeepTheirs}>
          {shown.length === 0 ? 'Leave it deleted' : 'Keep theirs'}
        </button>
      </div>
    </section>
  );
}
