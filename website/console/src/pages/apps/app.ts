// What the pages of a job and of a project share.
import { appURL, type App, type AppName, type Change, type Release, type Result, type Service } from '../../api/apps';
import { put } from '../../api/client';
import { sentence } from '../../lib/format';
import { query, type Query } from '../../lib/query.svelte';
import { session } from '../../lib/session.svelte';
import { toasts } from '../../lib/toasts.svelte';

export const appTabs = ['Releases', 'Variables', 'Domains', 'Data'].map((label) => ({ id: label.toLowerCase(), label }));
export const sources = { file: 'Its deployment', setting: 'A setting', database: 'Its database' };

/** Shown is an application with those of its services that a page is about. */
export interface Shown {
  app: App;
  services: Service[];
}

export const isActive = (release: Release) => ['backing up', 'migrating', 'starting', 'taking back'].includes(release.Status);
export const mayChange = (app: App) => !app.Locked && session.may(app.Namespace, 'submit-job');

export function readApp(name: () => AppName | undefined): { app: Query<App>; releases: Query<Release[]> } {
  function address(part: string): string | undefined {
    const named = name();
    return named && appURL(named, part);
  }
  return {
    app: query(() => address(''), { topics: ['Job', 'Variable'] }),
    releases: query<Release[]>(() => address('releases'), { topics: ['Job'], busy: (all) => all.some(isActive) }),
  };
}

/** reported shows the warnings of a change, and returns its message. */
export function reported({ Release, Notes, Warnings }: Result): string {
  Warnings?.forEach((warning) => toasts.warn(sentence(warning)));
  const lines = [...(Release ? [`Release v${Release.Number} has begun`] : []), ...(Notes ?? [])];
  return lines.map((line) => sentence(line).replace(/\.?$/, '.')).join(' ') || 'Nothing needed a new release.';
}

export async function change(app: AppName, body: Change, noBackup = false): Promise<string> {
  return reported(await put<Result>(appURL(app, 'settings'), body, { noBackup }));
}

export const mainOf = (services: Service[]) => services.find((service) => service.Main) ?? services[0];

/** choicesOf widens the page of the main service to the whole application, so that its workers get a new variable too. */
export const choicesOf = ({ app, services }: Shown) => (services.some(({ Main }) => Main) ? (app.Services ?? []) : services);
