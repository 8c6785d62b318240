/** The editors for counters, sets and flags, which are whole keys or fields of a map. */
import { useState } from 'preact/hooks';
import type { JsonBytes } from '../../../../base/index.js';
import type { FieldState } from '../../messages/keys.js';
import { useDraft } from '../components/drafts.js';
import { countText } from '../quantities.js';
import { textToBase64 } from './value-formats.js';
import { useWrite, type WriteTarget } from './write.js';

type Props = { readonly target: WriteTarget; readonly value: FieldState };

function CounterEditor({ target, value: { shown, version } }: Props) {
  const { write, isBusy, status } = useWrite(target);
  const [amountText, setAmountText] = useState('1');
  const amount = Number(amountText);
  const add = (by: number) => () => write({ change: { op: 'incr', by }, version, mine: `Add ${by}` });
  const isDisabled = amountText === '' || !Number.isSafeInteger(amount);
  return (
    <>
      <p class="total">{BigInt(shown[0]?.data ?? 0).toLocaleString('en')}</p>
      <div class="actions">
        <input
          aria-label="Amount"
          inputMode="numeric"
          size={6}
          value={amountText}
          onInput={({ currentTarget }) => setAmountText(currentTarget.value)}
        />
        <button type="button" disabled={isDisabled} aria-disabled={isBusy} onClick={add(amount)}>
          Add
        </button>
        <button type="button" disabled={isDisabled} aria-disabled={isBusy} onClick={add(-amount)}>
          Subtract
        </button>
      </div>
      {status}
    </>
  );
}

const maxListedMembers = 200;

const memberLabel = (member: JsonBytes): string => (typeof member === 'string' ? member : `${member.base64} (base64)`);

function MemberList({ target, value: { members, version } }: Props) {
  const { write, isBusy, status } = useWrite(target);
  const [filter, setFilter] = useState('');
  const matches = members.filter((member) => memberLabel(member).toLowerCase().includes(filter.toLowerCase()));
  const remove = (member: JsonBytes): Promise<void> => {
    const base64 = typeof member === 'string' ? textToBase64(member) : member.base64;
    return write({ change: { op: 'remove', base64 }, version, mine: `Remove ${memberLabel(member)}` });
  };
  return (
    <>
      {members.length > maxListedMembers || filter !== '' ? (
        <p class="status">
          <input
            aria-label="Find a member"
            placeholder="Find a member"
            value={filter}
            onInput={({ currentTarget }) => setFilter(currentTarget.value)}
          />
          <span>
            {countText(Math.min(matches.length, maxListedMembers))} of {countText(members.length)} members
          </span>
        </p>
      ) : null}
      <ul class="members">
        {matches.slice(0, maxListedMembers).map((member) => (
          <li key={JSON.stringify(member)}>
            {memberLabel(member)}
            <button
              type="button"
              aria-label={`Remove ${memberLabel(member)}`}
              aria-disabled={isBusy}
              onClick={() => remove(member)}
            >
              ×
            </button>
          </li>
        ))}
      </ul>
      {status}
    </>
  );
}

function SetEditor({ target, value }: Props) {
  const [member, setMember] = useState('');
  const { write, isBusy, status } = useWrite(target, { onDone: () => setMember('') });
  useDraft(member !== '');
  const add = (event: Event): void => {
    event.preventDefault();
    void write({ change: { op: 'add', base64: textToBase64(member) }, version: value.version, mine: `Add ${member}` });
  };
  return (
    <>
      <MemberList target={target} value={value} />
      <form class="actions" onSubmit={add}>
        <input
          aria-label="New member"
          placeholder="New member"
          value={member}
          readOnly={isBusy}
          onInput={({ currentTarget }) => setMember(currentTarget.value)}
        />
        <button type="submit" disabled={member === ''} aria-disabled={isBusy}>
          Add
        </button>
      </form>
      {status}
    </>
  );
}

function FlagEditor({ target, value: { shown, version } }: Props) {
  const { write, isBusy, status } = useWrite(target);
  const isOn = shown.length > 0;
  const toggle = () => write({ change: { op: isOn ? 'disable' : 'enable' }, version, mine: isOn ? 'off' : 'on' });
  return (
    <>
      <label class="line flag">
        <input type="checkbox" checked={isOn} disabled={isBusy} onChange={toggle} />
        <span>{isOn ? 'on' : 'off'}</span>
      </label>
      {status}
    </>
  );
}

export const crdtEditors = { counter: CounterEditor, set: SetEditor, flag: FlagEditor };
