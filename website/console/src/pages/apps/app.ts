// What the parts of an app's page share.
import {
  appURL,
  type App,
  type AppName,
  type AppRow,
  type Change,
  type Process,
  type Release,
  type Result,
  type Service,
} from '../../api/apps';
import { put } from '../../api/client';
import type { InstanceRow } from '../../api/cluster';
import { readable, sentence } from '../../lib/format';
import { session } from '../../lib/session.svelte';
import { toasts } from '../../lib/toasts.svelte';
import { toneOf } from '../../lib/tone';

export const sources = { file: 'Its source', setting: 'A setting', database: 'Its database', source: 'Its env source' };

/** verbatim are the attributes of a field whose text is no prose. */
export const verbatim = { spellcheck: false, autocapitalize: 'off', autocomplete: 'off' } as const;

export const isActive = (release: Release) => ['backing up', 'migrating', 'starting', 'taking back'].includes(release.Status);
export const mayChange = (app: App) => !app.Locked && session.may(app.Namespace, 'submit-job');
export const mayReadLogs = ({ Namespace }: AppName) => session.may(Namespace, 'read-logs', 'read-fs');
export const needsAttention = ({ Standing }: AppRow) =>
  ['bad', 'warn'].includes(toneOf(Standing.Word)) || Standing.Word === 'canary';

export const mainOf = ({ Services }: App) => Services?.find((service) => service.Main) ?? Services?.[0];
/** leadOf is the service that a change of the whole app begins with. Source code has one even if it only has workers. */
export const leadOf = ({ Services }: App) => Services?.find(({ Main }) => Main) ?? Services?.find(({ Process }) => Process);
export const nameOf = (service: Service) => service.Process ?? service.Name;
export const instancesOf = (processes: Process[]) => processes.flatMap((process) => process.Instances ?? []);
export const runs = (instance: InstanceRow) => instance.ClientStatus === 'running' && instance.DesiredStatus === 'run';

/** saveLabel is for the button of a form. Before the first deploy, a setting makes no release. */
export const saveLabel = (app: App) => (app.Waiting ? 'Save' : 'Save and release');

/** reported shows the warnings of a change, and returns its message. */
export function reported({ Release, Notes, Warnings, Stored }: Result): string {
  Warnings?.forEach((warning) => toasts.warn(sentence(readable(warning))));
  const lines = [...(Release ? [`Release v${Release.Number} has begun`] : []), ...(Notes ?? [])];
  return (
    lines.map((line) => sentence(readable(line)).replace(/\.?$/, '.')).join(' ') ||
    (Stored ? 'Saved for the next deploy.' : 'Nothing needed a new release.')
  );
}

export async function change(app: AppName, body: Change, noBackup = false): Promise<string> {
  return reported(await put<Result>(appURL(app, 'settings'), body, { noBackup }));
}

/** Owned is a variable or a volume with the name that a change of it gives as its service, and the processes that have it. */
export type Owned<T> = T & { service: string; users: string[] };

/** gather lists what the services have. What the main one shares with all that run its image is the app's, and is listed once. */
export function gather<T extends object>(app: App, of: (service: Service) => T[] | null): Owned<T>[] {
  const services = app.Services ?? [];
  const main = leadOf(app);
  const alike = services.filter((service) => service === main || (service.Image && service.Image === main?.Image));
  const held = alike.map((service) => new Set(of(service)?.map((item) => JSON.stringify(item))));
  return services.flatMap((service) =>
    (of(service) ?? []).flatMap((item) => {
      if (!alike.includes(service) || !held.every((items) => items.has(JSON.stringify(item)))) {
        return [{ ...item, service: service.Name, users: [nameOf(service)] }];
      }
      return service === main ? [{ ...item, service: '', users: alike.map(nameOf) }] : [];
    }),
  );
}
