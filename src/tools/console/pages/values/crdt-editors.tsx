/** The editors for CRDT counters, sets and flags. */
import { useState } from 'preact/hooks';
import type { CrdtChange } from '../../messages/requests.js';

type WithoutField<Fields> = Fields extends unknown ? Omit<Fields, 'field'> : never;

/** A change to a value that may be a whole key or a field of a map. */
export type CrdtValueChange = WithoutField<CrdtChange>;
export type ApplyCrdtChange<Fields = CrdtChange> = (fields: Fields) => Promise<void>;
type CrdtEditorProps = { readonly data: string; readonly applyChange: ApplyCrdtChange };

export function CounterEditor({ data, applyChange }: CrdtEditorProps) {
  const [amountText, setAmountText] = useState('1');
  const amount = Number(amountText);
  const add = (sign: 1 | -1) => () => applyChange({ op: 'incr', by: sign * amount });
  const isNumber = amountText !== '' && Number.isSafeInteger(amount);
  return (
    <>
      <p class="total">{BigInt(data).toLocaleString('en')}</p>
      <div class="actions">
        <input
          aria-label="Amount"
          inputMode="numeric"
          size={6}
          value={amountText}
          onInput={({ currentTarget }) => setAmountText(currentTarget.value)}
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

export type SetMemberValue = string | { readonly base64: string };

export function SetEditor({ data, applyChange }: CrdtEditorProps) {
  const [member, setMember] = useState('');
  const members: readonly SetMemberValue[] = JSON.parse(data);
  const add = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (member === '') return;
    await applyChange({ op: 'add', member });
    setMember('');
  };
  return (
    <>
      <ul class="members">
        {members.map((setMemberValue) =>
          typeof setMemberValue === 'string' ? (
            <li key={setMemberValue}>
              {setMemberValue}
              <button
                type="button"
                aria-label={`Remove ${setMemberValue}`}
                onClick={() => applyChange({ op: 'remove', member: setMemberValue })}
              >
                ×
              </button>
            </li>
          ) : (
            <li key={setMemberValue.base64}>
              {setMemberValue.base64} (base64)
              <button
                type="button"
                aria-label={`Remove ${setMemberValue.base64}`}
                onClick={() => applyChange({ op: 'remove', memberBase64: setMemberValue.base64 })}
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

export function FlagEditor({ data, applyChange }: CrdtEditorProps) {
  const isOn = data === 'true';
  return (
    <label class="line flag">
      <input type="checkbox" checked={isOn} onChange={() => applyChange({ op: isOn ? 'disable' : 'enable' })} />
      <span>{isOn ? 'on' : 'off'}</span>
    </label>
  );
}
