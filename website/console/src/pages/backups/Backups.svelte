<script lang="ts">
  import { Archive, ShieldCheck } from 'lucide';
  import type { BackupStatus, Run, SavedVolume } from '../../api/backups';
  import { get, put, url } from '../../api/client';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import { hostReaders } from '../volumes/volume';
  import Hold from './Hold.svelte';
  import Problems from './Problems.svelte';
  import Runs from './Runs.svelte';
  import SavedVolumes from './SavedVolumes.svelte';
  import SetUp from './SetUp.svelte';
  import Summary from './Summary.svelte';
  import Uncovered from './Uncovered.svelte';
  import { isBusy, isSaving, isVerifying, savesNothing } from './state';

  async function load(
    address: string,
    signal: AbortSignal,
  ): Promise<{ status: BackupStatus; runs: Run[]; saved: SavedVolume[] }> {
    // The status comes first, so that the lists have every run that it counts as ended.
    const status = await get<BackupStatus>(address, { signal });
    const [runs, saved] = await Promise.all([
      get<Run[]>('/v1/backup/runs', { signal }),
      hostReaders().length > 0 ? get<SavedVolume[]>(url('/v1/backup/volumes', { namespace: '*' }), { signal }) : [],
    ]);
    return { status, runs, saved };
  }

  const allowed = $derived(session.mayOn('Operator', 'read'));
  const backups = query(() => allowed && '/v1/backup', { load, busy: ({ status }) => isBusy(status) });

  async function begin(work: 'run' | 'verify'): Promise<string> {
    await put(`/v1/backup/${work}`);
    return work === 'run' ? 'A backup has begun.' : 'A verification has begun.';
  }

  async function cancel(): Promise<string> {
    await put('/v1/backup/cancel');
    return 'The backup is canceled.';
  }
</script>

<Page title="Backups" lead="Encrypted copies of the cluster's state and volumes, from which anything can be brought back.">
  {#snippet actions()}
    {#if backups.data?.status.Config === null && session.management}<SetUp />{/if}
    {#if backups.data?.status.Config && session.mayOn('Operator', 'write')}
      {const { status, runs } = $derived(backups.data)}
      {#if runs.length > 0}
        <Action label="Verify" icon={ShieldCheck} disabled={isVerifying(status)} run={() => begin('verify')} />
      {/if}
      {#if isSaving(status)}
        <Action label="Stop the backup" title="Stop the backup?" run={cancel}>
          <p>The volumes that it has saved stay saved. The next backup goes on from the data that is stored already.</p>
        </Action>
      {/if}
      {#if !savesNothing(status)}
        <Action label="Back up now" icon={Archive} kind="primary" disabled={isSaving(status)} run={() => begin('run')} />
      {/if}
    {/if}
  {/snippet}

  {#if allowed}
    <Loaded query={backups} what="the backups">
      {#snippet children({ status, runs, saved })}
        {#if status.OnHold}<Hold {status} />{/if}
        {#if status.Config}
          <Problems {status} config={status.Config} />
          <Summary {status} config={status.Config} />
          <Uncovered {status} />
          <SavedVolumes {status} {saved} />
          <Runs {runs} {saved} />
        {:else}
          <Card flush>
            <Empty icon={Archive} title="Nothing is backed up yet">
              <p>Name a bucket or a directory, and Steppe makes a <a href={links.manual('backups')}>backup</a> every day.</p>
            </Empty>
          </Card>
        {/if}
      {/snippet}
    </Loaded>
  {:else}
    <Forbidden what="the cluster's backups" />
  {/if}
</Page>
