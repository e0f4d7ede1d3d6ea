<script lang="ts">
  import type { BackupConfig, BackupStatus } from '../../api/backups';
  import { now } from '../../lib/clock';
  import { count, sentence } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';
  import { follows, savesNothing } from './state';

  let { status, config }: { status: BackupStatus; config: BackupConfig } = $props();
  const { Saving, Verifying } = $derived(config);
</script>

{#if follows(status) && config.Settings.Disabled}
  <Notice tone="bad" title="The standby takes no new backups"><code>steppe backup enable</code> lets it follow again.</Notice>
{:else if config.Recovery?.Following?.Problem}
  <Notice tone="bad" title="The standby is not current">{sentence(config.Recovery.Following.Problem)}</Notice>
{:else if config.Settings.Disabled}
  <Notice tone="warn" title="Backups are turned off">
    Those that exist can still be restored. <code>steppe backup enable</code> turns them on again.
  </Notice>
{/if}
{#if Saving.Canceled}
  <Notice tone="warn" title="The last backup was canceled">The volumes that it had not saved keep their earlier backups.</Notice>
{:else if Saving.Problem}
  <Notice tone="bad" title={config.Displaced ? 'Another cluster has taken the address over' : 'The last backup failed'}>
    {sentence(Saving.Problem)}
  </Notice>
{:else if Saving.Failed}
  <Notice tone="warn" title="{count(Saving.Failed, 'volume')} could not be saved">
    Steppe tries again, and keeps the last good backup of each.
  </Notice>
{/if}
{#if !savesNothing(status) && now() * 1e6 > config.OverdueAt}
  <Notice tone="bad" title="Backups are overdue">
    {#if Saving.Succeeded}The last one that saved everything was <Time at={Saving.Succeeded} />.{:else}None has saved everything
      yet.{/if}
  </Notice>
{/if}
{#if Verifying.Problem}
  <Notice tone="bad" title="The last verification failed">{sentence(Verifying.Problem)}</Notice>
{:else if Verifying.Failed}
  <Notice tone="bad" title="The last verification found damage in {count(Verifying.Failed, 'volume')}">
    The next backup stores the damaged data again.
  </Notice>
{/if}
{#if config.Unpruned}<Notice tone="warn" title="Old backups were not removed">{sentence(config.Unpruned)}</Notice>{/if}
