/** The form for a bucket's settings. The server derives its fields from the table of settings. */
import { useState } from 'preact/hooks';
import type { SettingView } from '../../messages/buckets.js';
import type { BucketSummary } from '../../messages/keys.js';
import { isApiError, messageOf, sendCommand } from '../api/http-client.js';
import { useOnChange } from '../api/query-hooks.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { useDraft } from '../components/drafts.js';
import { ErrorMessage } from '../components/notices.js';
import { isReadOnly } from './bucket-kinds.js';

/** `shown` is the setting's value when the user began to change it. */
type SettingDraft = { readonly text: string; readonly shown: string };

type FieldProps = {
  readonly setting: SettingView;
  readonly draft: SettingDraft | undefined;
  readonly onDraft: (draft: SettingDraft | undefined) => void;
};

function SettingField({ setting, draft, onDraft }: FieldProps) {
  const { name, label, help, text, choices } = setting;
  const controlProps = {
    id: `setting-${name}`,
    'aria-describedby': `help-${name}`,
    value: draft?.text ?? text,
    onInput: ({ currentTarget: { value } }: { readonly currentTarget: { readonly value: string } }) =>
      onDraft(value === text ? undefined : { text: value, shown: draft?.shown ?? text }),
  };
  return (
    <div class={controlProps.value === text ? 'setting' : 'setting changed'}>
      <label class="key" for={controlProps.id}>
        {label}
      </label>
      {choices === null ? (
        <input {...controlProps} autocomplete="off" autocapitalize="off" spellcheck={false} />
      ) : (
        <select {...controlProps} disabled={choices.length === 1}>
          {choices.map((choice) => (
            <option key={choice}>{choice}</option>
          ))}
        </select>
      )}
      <small id={`help-${name}`}>{help}</small>
      {draft === undefined || draft.shown === text || draft.text === text ? null : (
        <p class="warning" role="alert">
          <span>
            Meanwhile {label} has been changed from <code>{draft.shown}</code> to <code>{text}</code>.
          </span>
          <button type="button" class="caution" onClick={() => onDraft({ ...draft, shown: text })}>
            Keep yours
          </button>
          <button type="button" onClick={() => onDraft(undefined)}>
            Keep theirs
          </button>
        </p>
      )}
    </div>
  );
}

type Props = {
  readonly bucket: BucketSummary;
  readonly settings: readonly SettingView[];
  readonly onDone: () => void;
};

/** The user's unsaved changes to the settings, and how they are saved. */
function useSettingDrafts({ bucket, settings: polledSettings, onDone }: Props) {
  const [settings, setSettings] = useState(polledSettings);
  useOnChange(polledSettings, () => setSettings(polledSettings));
  const [drafts, setDrafts] = useState<Readonly<Record<string, SettingDraft | undefined>>>({});
  const [outcome, setOutcome] = useState<{
    readonly failure?: string;
    readonly dataLossWarning?: string;
    readonly isSaved?: true;
  }>({});
  const [isBusy, setIsBusy] = useState(false);
  // Only the changed settings are sent, so that another administrator's changes to the others stay.
  const changedSettings = settings.filter(({ name, text }) => (drafts[name]?.text ?? text) !== text);
  useDraft(changedSettings.length > 0);
  const send = async (typed?: string): Promise<void> => {
    const texts = (part: keyof SettingDraft) =>
      Object.fromEntries(changedSettings.map(({ name }) => [name, (drafts[name] as SettingDraft)[part]]));
    const request = { ...texts('text'), shown: texts('shown'), bucket: bucket.name, typed };
    const saved = await sendCommand('configure-bucket', request).finally(onDone);
    setSettings(saved.settings);
    setDrafts({});
    setOutcome({ isSaved: true });
  };
  const save = async (event: Event): Promise<void> => {
    event.preventDefault();
    setIsBusy(true);
    await send().catch((error: unknown) => {
      const needsConfirmation = isApiError(error, 'BAD_REQUEST') && error.told.fields.field === 'typed';
      setOutcome(needsConfirmation ? { dataLossWarning: error.message } : { failure: messageOf(error) });
    });
    setIsBusy(false);
  };
  const discard = (): void => {
    setDrafts({});
    setOutcome({});
  };
  return { settings, drafts, setDrafts, changedSettings, outcome, setOutcome, isBusy, send, save, discard };
}

export function BucketSettingsForm(props: Props) {
  const { bucket } = props;
  const { settings, drafts, setDrafts, changedSettings, outcome, setOutcome, isBusy, send, save, discard } =
    useSettingDrafts(props);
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
          <SettingField
            key={setting.name}
            setting={setting}
            draft={drafts[setting.name]}
            onDraft={(draft) => setDrafts((previous) => ({ ...previous, [setting.name]: draft }))}
          />
        ))}
        <ErrorMessage text={outcome.failure} />
        <footer class="actions">
          <button type="submit" class="main" disabled={isBusy || changedSettings.length === 0}>
            Save settings
          </button>
          <button type="button" disabled={changedSettings.length === 0} onClick={discard}>
            Discard changes
          </button>
          {outcome.isSaved && changedSettings.length === 0 ? <output class="state good">Saved</output> : null}
        </footer>
      </form>
      {outcome.dataLossWarning === undefined ? null : (
        <ConfirmDialog
          title="Apply settings that delete data?"
          text={outcome.dataLossWarning}
          name={bucket.name}
          buttonLabel="Apply"
          onConfirm={send}
          onClose={() => setOutcome(({ dataLossWarning: _, ...rest }) => rest)}
        />
      )}
    </section>
  );
}
