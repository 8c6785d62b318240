/** The editors for CRDT counters, sets and flags. */
import { useState } from 'preact/hooks';
import type { MergeChange } from '../messages/requests.js';

type Unplaced<Fields> = Fields extends unknown ? Omit<Fields, 'field'> : never;

/** A change to a value that may be a whole key or a field of a map. */
export type PartChange = Unplaced<MergeChange>;
export type Change<Fields = MergeChange> = (fields: Fields) => Promise<void>;
type PartProps = { readonly data: string; readonly change: Change };

export function Counter({ data, change }: PartProps) {
  const [by, setBy] = useState('1');
  const amount = Number(by);
  const add = (sign: 1 | -1) => () => change({ op: 'incr', by: sign * amount });
  const isNumber = by !== '' && Number.isSafeInteger(amount);
  return (
    <>
      <p class="total">{BigInt(data).toLocaleString('en')}</p>
      <div class="actions">
        <input
          aria-label="Amount"
          inputMode="numeric"
          size={6}
          value={by}
          onInput={({ currentTarget }) => setBy(currentTarget.value)}
        />
        <button type="button" disabled={!isNumber} onClick={add(1)}>
          Add
        </button>
        <button type="button" disabled={!isNumber} onClick={add(-1)}>
          Subtract
        </button>
      </div>
    </>
  );
}

export type Member = string | { readonly base64: string };

export function MemberSet({ data, change }: PartProps) {
  const [member, setMember] = useState('');
  const members: readonly Member[] = JSON.parse(data);
  const add = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (member === '') return;
    await change({ op: 'add', member });
    setMember('');
  };
  return (
    <>
      <ul class="members">
        {members.map((each) =>
          typeof each === 'string' ? (
            <li key={each}>
              {each}
              <button
                type="button"
                aria-label={`Remove ${each}`}
                onClick={() => change({ op: 'remove', member: each })}
              >
                ×
              </button>
            </li>
          ) : (
            <li key={each.base64}>
              {each.base64} (base64)
              <button
                type="button"
                aria-label={`Remove ${each.base64}`}
                onClick={() => change({ op: 'remove', memberBase64: each.base64 })}
              >
                ×
              </button>
            </li>
          ),
        )}
      </ul>
      <form class="actions" onSubmit={add}>
        <input
          aria-label="New member"
          placeholder="New member"
          value={member}
          onInput={({ currentTarget }) => setMember(currentTarget.value)}
        />
        <button type="submit" disabled={member === ''}>
          Add
        </button>
      </form>
    </>
  );
}

export function Flag({ data, change }: PartProps) {
  const isOn = data === 'true';
  return (
    <label class="line flag">
      <input type="checkbox" checked={isOn} onChange={() => change({ op: isOn ? 'disable' : 'enable' })} />
      <span>{isOn ? 'on' : 'off'}</span>
    </label>
  );
}
