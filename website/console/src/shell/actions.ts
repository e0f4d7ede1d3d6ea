// What Ctrl-K finds besides names. An address with ?do= only opens a dialog, so no link changes anything.
import type { AppRow } from '../api/apps';
import { links } from '../lib/links';
import { session } from '../lib/session.svelte';

export interface Place {
  label: string;
  note: string;
  href: string;
}

export interface Subject extends Place {
  app: AppRow;
}

const isDeployed = ({ app }: Subject) => Boolean(app.Kind);
const isRunning = ({ app }: Subject) => app.Running > 0;

const ofApps: [label: string, words: string, rest: string, capability: string, fits?: (subject: Subject) => boolean][] = [
  ['Set a variable of', 'add environment config', '/variables?do=variable', 'submit-job'],
  ['Set a secret of', 'add password', '/variables?do=secret', 'submit-job'],
  ['Paste a .env into', 'env file variables', '/variables?do=file', 'submit-job'],
  ['Add a volume to', 'uploads disk storage', '/data?do=volume', 'submit-job'],
  ['Deploy again', 'redeploy build', '?do=deploy', 'submit-job', isDeployed],
  ['Add a domain to', 'host route', '/domains?do=domain', 'submit-job'],
  ['Add a database to', 'postgres mariadb mysql valkey redis', '/data?do=database', 'submit-job'],
  ['Schedule a command in', 'add cron', '/cron?do=cron', 'submit-job', isDeployed],
  ['Edit', 'image memory cpu update start health port', '/settings?do=edit', 'submit-job'],
  ['Roll back', 'rollback revert undo releases', '/releases?do=rollback', 'submit-job'],
  ['Restore the data of', 'backups volumes', '/data?do=restore', 'host-volume-delete'],
  ['Read the logs of', 'output', '/logs', 'read-logs'],
  ['Open a shell in', 'terminal exec', '/shell', 'alloc-exec', isRunning],
  ['Scale', 'count replicas', '?do=scale', 'scale-job', isRunning],
  ['Restart', '', '?do=restart', 'alloc-lifecycle', isRunning],
  ['Stop', 'down', '?do=stop', 'submit-job', ({ app }) => app.Wanted > 0],
  ['Delete', 'remove', '?do=delete', 'submit-job', ({ app }) => app.Kind !== 'database'],
];

function ofCluster(): [label: string, words: string, href: string, allowed: boolean][] {
  return [
    ['Create an app', 'new', `${links.apps}?do=create`, session.namespaces('submit-job').length > 0],
    ['Run something', 'deploy new image compose', links.run({ from: 'image' }), session.namespaces('submit-job').length > 0],
    ['Deploy your code', 'git repository folder', links.run(), session.namespaces('submit-job').length > 0],
    ['Add a teammate', 'invite user role', '/ui/tokens?do=teammate', session.management],
    ['Add a machine', 'join node server', '/ui/join', session.management],
    ['Set up certificates', 'turn on https tls acme', '/ui/routes?do=certificates', session.mayOn('Operator', 'write')],
    ['Set up backups', 'turn on bucket s3', '/ui/backups?do=backups', session.management],
    ['Log in to a registry', 'login docker', '/ui/images?do=registry', session.management],
  ];
}

/** actionsFor finds the actions that some words of a search name. The other words choose the app. */
export function actionsFor(search: string, subjects: Subject[], most: number): Place[] {
  const typed = search.toLowerCase().match(/\S+/g) ?? [];
  const unmatched = (text: string) => typed.filter((word) => !` ${text.toLowerCase()}`.includes(` ${word}`));
  const found = ofCluster()
    .filter(([label, words, , allowed]) => allowed && unmatched(`${label} ${words}`).length === 0)
    .map(([label, , href]) => ({ label, note: '', href }));
  const named = ofApps
    .map(([label, words, rest, capability, fits]) => ({ label, rest, capability, fits, left: unmatched(`${label} ${words}`) }))
    .filter(({ left }) => left.length < typed.length);
  for (const subject of subjects) {
    if (found.length >= most) {
      break;
    }
    const name = `${subject.label} ${subject.note}`.toLowerCase();
    for (const { label, rest, capability, fits, left } of named) {
      if (left.every((word) => name.includes(word)) && fits?.(subject) !== false && session.may(subject.note, capability)) {
        found.push({ label: `${label} ${subject.label}`, note: subject.note, href: subject.href + rest });
      }
    }
  }
  return found;
}
