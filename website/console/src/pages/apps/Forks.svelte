<!-- @component The private copies of an app. -->
<script lang="ts">
  import { GitFork, Trash2 } from 'lucide';
  import { appURL, type AppStatus, type Fork } from '../../api/apps';
  import { path, put, remove, url } from '../../api/client';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Field from '../../ui/Field.svelte';
  import Status from '../../ui/Status.svelte';
  import { stamp } from '../backups/state';
  import { verbatim } from './app';

  let { status }: { status: AppStatus } = $props();
  const blank = { name: '', time: '', hours: 24, secrets: '' };
  let form = $state({ ...blank });
  const { Name, Namespace: namespace } = $derived(status);
  const mayFork = $derived(session.may(namespace, 'submit-job'));
  const isBusy = (fork: Fork) => fork.Status === 'starting' || fork.Status === 'deleting';
  const forks = query<Fork[]>(() => url('/v1/forks', { namespace, app: Name }), { busy: (all) => all.some(isBusy) });

  async function create(): Promise<string> {
    const At = form.time ? new Date(form.time).getTime() * 1e6 : 0;
    const Secrets = form.secrets.split(/[\s,]+/).filter(Boolean);
    await put(appURL(status, 'forks'), { Name: form.name.trim(), At, TTL: form.hours * 3600e9, Secrets });
    return `The fork of ${Name} has begun, and goes on without this page.`;
  }

  async function dismiss(fork: Fork): Promise<string> {
    await remove(url(path`/v1/app/${Name}/forks/${fork.Name}`, { namespace }));
    return `The fork ${fork.Name} is being deleted.`;
  }
</script>

<Card title="Forks" flush>
  {#snippet actions()}
    {#if mayFork}
      <Action label="Make a fork" icon={GitFork} small confirm="Fork" onopen={() => (form = { ...blank })} run={create}>
        <p>It reaches neither production nor the internet, runs no cron jobs, and has random values in place of secrets.</p>
        <Field label="Code and data of" hint="In this browser's time zone. Empty means the present.">
          <input type="datetime-local" step="1" bind:value={form.time} />
        </Field>
        <Field label="Name"><input placeholder="A number" {...verbatim} bind:value={form.name} /></Field>
        <Field label="Secrets of production" hint="The names of those that it needs, such as RAILS_MASTER_KEY.">
          <input placeholder="None" {...verbatim} bind:value={form.secrets} />
        </Field>
        <Field label="Hours until it is deleted">
          <input type="number" required min="1" max="720" bind:value={form.hours} />
        </Field>
      </Action>
    {/if}
  {/snippet}
  <ul class="list" aria-label="Forks">
    {#each forks.data ?? [] as fork (fork.Name)}
      <li class="stack tight">
        <div class="row apart">
          <div class="row">
            <h3 class="truncate">
              {#if isBusy(fork)}{fork.Name}{:else}<a href={links.app(fork.Namespace, Name)}>{fork.Name}</a>{/if}
            </h3>
            <Status word={fork.Status} tone={isBusy(fork) ? 'busy' : undefined} />
          </div>
          {#if mayFork && fork.Status !== 'deleting'}
            <Action
              label="Delete the fork {fork.Name}"
              icon={Trash2}
              kind="danger"
              small
              iconOnly
              confirm="Delete"
              run={() => dismiss(fork)}
            >
              <p>Its data is erased. {Name} itself is not touched.</p>
            </Action>
          {/if}
        </div>
        <p class="small muted">
          v{fork.Release} with the data of {stamp(fork.At)}{fork.Oldest ? `, in part of ${stamp(fork.Oldest)}` : ''}, made by {fork.Author}.
          It is deleted at {stamp(fork.ExpireTime)}.
        </p>
        {#each fork.URLs ?? [] as href (href)}<div class="truncate"><ExternalLink {href} /></div>{/each}
      </li>
    {:else}
      <li>
        <Empty icon={GitFork} title="It has no forks">
          A fork is a private copy of the app with its data, as it is or as it was.
        </Empty>
      </li>
    {/each}
  </ul>
</Card>
