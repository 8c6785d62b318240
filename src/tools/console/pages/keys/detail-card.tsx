/** The card beside the list of keys: the selected key or the form for a new one, and the outcome of the last write. */
import { useRef, useState } from 'preact/hooks';
import {
  type BucketSummary,
  missingField,
  missingKeyVersion,
  type SavedOutcome,
  valueKindOf,
} from '../../messages/keys.js';
import { useOnChange } from '../api/query-hooks.js';
import { isReadOnly } from '../buckets/bucket-kinds.js';
import { countWithNoun } from '../quantities.js';
import { EditForm } from '../values/edit-form.js';
import { KeyDetail } from './key-detail.js';
import { type KeyBrowserLocation, keyLocationUrl } from './key-location.js';

type Props = {
  readonly keyLocation: KeyBrowserLocation;
  readonly bucket: BucketSummary;
  readonly onWritten: () => void;
};

function SavedNotice({ isRepeat, copies }: SavedOutcome) {
  return (
    <output class={copies === undefined ? 'saved state good' : 'saved warning'}>
      {isRepeat ? 'Saved once, although you asked twice.' : 'Saved.'}
      {copies === undefined
        ? null
        : ` The write missed its quorum: it is on ${countWithNoun(copies, 'node')}, and the other replicas get it when they can be reached.`}
    </output>
  );
}

/** The second click of a double click would repeat a write, or hit the button that has taken the first one's place. */
function useSingleClicks(onFirstClick: () => void): [boolean, (event: MouseEvent) => void] {
  const [isDoubleClick, setIsDoubleClick] = useState(false);
  const wasOnButton = useRef(false);
  const onClick = (event: MouseEvent): void => {
    const isRepeat = event.detail > 1 && wasOnButton.current;
    setIsDoubleClick(isRepeat);
    if (isRepeat) {
      event.preventDefault();
      event.stopPropagation();
    } else {
      wasOnButton.current = event.target instanceof HTMLButtonElement;
      onFirstClick();
    }
  };
  return [isDoubleClick, onClick];
}

export function DetailCard({ keyLocation, bucket, onWritten }: Props) {
  const { key, isNew } = keyLocation;
  const [saved, setSaved] = useState<SavedOutcome>();
  const [isDoubleClick, onClick] = useSingleClicks(() => setSaved(undefined));
  // The outcome stays through the navigation that its write causes.
  const keyAfterWrite = useRef<string | undefined>(undefined);
  useOnChange(isNew ? undefined : key, () => {
    if (isNew || key !== keyAfterWrite.current) setSaved(undefined);
    keyAfterWrite.current = undefined;
  });
  const urlOf = (id = ''): string => keyLocationUrl({ ...keyLocation, key: id, isNew: false });
  const open = (id = ''): void => {
    keyAfterWrite.current = id;
    location.replace(urlOf(id));
  };
  const onSettled = async (outcome: SavedOutcome | undefined): Promise<void> => {
    setSaved(outcome);
    if (outcome !== undefined) onWritten();
  };
  const target = { bucket: bucket.name, key: isNew ? '' : key, onSettled };
  const newValue = { ...missingField('', valueKindOf(bucket.merge)), version: missingKeyVersion };
  return (
    <section class="card detail" onClickCapture={onClick} onInput={() => setSaved(undefined)}>
      {isNew && !isReadOnly(bucket) ? (
        <EditForm bucket={bucket} target={target} value={newValue} onClose={open} />
      ) : target.key === '' ? (
        <p class="quiet hint">
          Choose a key to see its value. <kbd>/</kbd> searches, <kbd>↑</kbd> <kbd>↓</kbd> move between keys,{' '}
          <kbd>Enter</kbd> opens one.
        </p>
      ) : (
        <KeyDetail key={key} bucket={bucket} target={target} closeUrl={urlOf()} onDeleted={open} />
      )}
      {saved === undefined ? null : <SavedNotice {...saved} isRepeat={saved.isRepeat || isDoubleClick} />}
    </section>
  );
}
