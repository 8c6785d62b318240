/** The form for a bucket's settings. The server derives its fields from the table of settings. */
import { useState } from 'preact/hooks';
import type { ShownSetting } from '../messages/buckets.js';
import type { BucketSummary } from '../messages/keys.js';
import { useOnChange } from './answers.js';
import { isReadOnly } from './bucket-kinds.js';
import { isRefusal, messageOf, order } from './http-client.js';
import { Failure } from './notices.js';
import { TypedConsent } from './typed-consent.js';

type FieldProps = {
  readonly setting: ShownSetting;
  readonly typed: string | undefined;
  readonly onType: (text: string) => void;
};

function Field({ setting, typed, onType }: FieldProps) {
  const { name, label, help, text, choices } = setting;
  const control = {
    id: `setting-${name}`,
    'aria-describedby': `help-${name}`,
    value: typed ?? text,
    onInput: ({ currentTarget }: { readonly currentTarget: { readonly value: string } }) => onType(currentTarget.value),
  };
  return (
    <div class={control.value === text ? 'setting' : 'setting changed'}>
      <label class="key" for={control.id}>
        {label}
      </label>
      {choices === null ? (
        <input {...control} autocomplete="off" autocapitalize="off" spellcheck={false} />
      ) : (
        <select {...control} disabled={choices.length === 1}>
          {choices.map((each) => (
            <option key={each}>{each}</option>
          ))}
        </select>
      )}
      <small id={`help-${name}`}>{help}</small>
    </div>
  );
}

type Props = {
  readonly bucket: BucketSummary;
  readonly settings: readonly ShownSetting[];
  readonly onDone: () => void;
};

export function Settings({ bucket, settings: polled, onDone }: Props) {
  const [settings, setSettings] = useState(polled);
  useOnChange(polled, () => setSettings(polled));
  const [typed, setTyped] = useState<Readonly<Record<string, string>>>({});
  const [outcome, setOutcome] = useState<{
    readonly failure?: string;
    readonly loss?: string;
    readonly isSaved?: true;
  }>({});
  const [isBusy, setIsBusy] = useState(false);
  // Only the changed settings are sent, so that another administrator's changes to the others stay.
  const changed = settings.filter(({ name, text }) => (typed[name] ?? text) !== text);
  const send = async (consent?: string): Promise<void> => {
    const texts = Object.fromEntries(changed.map(({ name }) => [name, typed[name]]));
    const saved = await order('configure-bucket', { ...texts, bucket: bucket.name, typed: consent });
    setSettings(saved.settings);
    setTyped({});
    setOutcome({ isSaved: true });
    onDone();
  };
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsBusy(true);
    await send().catch((error: unknown) => {
      const needsConsent = isRefusal(error, 'BAD_REQUEST') && error.told.fields.field === 'typed';
      setOutcome(needsConsent ? { loss: error.message } : { failure: messageOf(error) });
    });
    setIsBusy(false);
  };
  const discard = (): void => {
    setTyped({});
    setOutcome({});
  };
  return (
    <section class="card">
      <h2>Settings</h2>
      {isReadOnly(bucket) ? (
        <p class="quiet">
          A mirror takes its history and indexes from its source. Its TTL and limits apply only once it is promoted.
        </p>
      ) : null}
      <form onSubmit={save}>
        {settings.map((setting) => (
          <Field
            key={setting.name}
            setting={setting}
            typed={typed[setting.name]}
            onType={(text) => setTyped((old) => ({ ...old, [setting.name]: text }))}
          />
        ))}
        <Failure text={outcome.failure} />
        <footer class="actions">
          <button type="submit" class="main" disabled={isBusy || changed.length === 0}>
            Save settings
          </button>
          <button type="button" disabled={changed.length === 0} onClick={discard}>
            Discard changes
          </button>
          {outcome.isSaved && changed.length === 0 ? <output class="state good">Saved</output> : null}
        </footer>
      </form>
      {outcome.loss === undefined ? null : (
        <TypedConsent
          title="Apply settings that delete data?"
          text={outcome.loss}
          name={bucket.name}
          button="Apply"
          onConsent={send}
          onClose={() => setOutcome(({ loss: _, ...others }) => others)}
        />
      )}
    </section>
  );
}
