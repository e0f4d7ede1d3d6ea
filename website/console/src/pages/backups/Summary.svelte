<script lang="ts">
  import type { Activity, BackupConfig, BackupStatus } from '../../api/backups';
  import { count } from '../../lib/format';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import EditObject from '../setup/EditObject.svelte';
  import { follows, isSaving, isVerifying, savesNothing, stamp } from './state';

  let { status, config }: { status: BackupStatus; config: BackupConfig } = $props();
  const { Destination, Settings, Saving, Verifying } = $derived(config);
  const isPartial = $derived(Boolean(status.LastRun?.Older));
  const scheduled = $derived(!savesNothing(status));

  const schedule = $derived.by(() => {
    const [, minute, hour] = /^(\d+) (\d+) \* \* \*$/.exec(Settings.Schedule) ?? [];
    const zone = Settings.TimeZone || 'UTC';
    return minute && hour
      ? `Every day at ${hour.padStart(2, '0')}:${minute.padStart(2, '0')} ${zone}`
      : `${Settings.Schedule} (${zone})`;
  });

  const kept = $derived.by(() => {
    const { Hours, Daily, Weekly, Monthly } = Settings.Keep;
    const parts = [
      Hours && `All of the last ${count(Hours, 'hour')}`,
      Daily && `${Daily} daily`,
      Weekly && `${Weekly} weekly`,
      Monthly && `${Monthly} monthly`,
    ];
    return parts.filter(Boolean).join(', ') || 'Only the newest';
  });
</script>

{#snippet outcome(activity: Activity, running: boolean, good: string, partial: string)}
  <div class="row">
    {#if activity.Started}
      <Time at={activity.Started} />
      {#if activity.Canceled}
        <Status word="canceled" tone="warn" />
      {:else if activity.Problem}
        <Status word="failed" />
      {:else}
        <Status word={activity.Failed ? partial : good} tone={activity.Failed ? 'warn' : 'good'} />
      {/if}
    {:else}
      {config.Recovery ? 'None since the restore' : 'Never'}
    {/if}
    {#if running}<Status word="one is under way" tone="busy" />{/if}
  </div>
{/snippet}
{#snippet lastBackup()}{@render outcome(Saving, isSaving(status), isPartial ? 'partial' : 'complete', 'incomplete')}{/snippet}
{#snippet lastComplete()}<Time at={Saving.Succeeded} />{/snippet}
{#snippet lastVerification()}{@render outcome(Verifying, isVerifying(status), 'intact', 'damaged')}{/snippet}
{#snippet nextBackup()}<Time at={Saving.Next} />{/snippet}
{#snippet nextVerification()}<Time at={Verifying.Next} />{/snippet}
{#snippet dataAge()}<Time at={status.DataAt ?? 0} />{/snippet}
{#snippet lastLook()}{#if status.LookedAt}<Time at={status.LookedAt} />{:else}Not yet{/if}{/snippet}
{#snippet address()}<span class="mono">{Destination.Address}</span>{/snippet}

<div class="columns" style:--column="400px">
  <Card title="Status">
    <Facts
      facts={[
        ['Data of the standby', follows(status) ? dataAge : undefined],
        ['Last looked for a backup', follows(status) ? lastLook : undefined],
        ['Last backup', lastBackup],
        ['Last complete backup', isPartial && Saving.Succeeded ? lastComplete : undefined],
        ['Next backup', scheduled ? nextBackup : 'Not scheduled'],
        ['Last verification', lastVerification],
        ['Next verification', scheduled && Verifying.Next ? nextVerification : 'Not scheduled'],
        ['Restored from', config.Recovery && `The backup of ${stamp(config.Recovery.At)}`],
      ]}
    />
  </Card>
  <Card title="Settings">
    {#snippet actions()}
      {#if session.mayOn('Operator', 'write')}<EditObject object={{ Kind: 'backup' }} label="Change" opens="backups" />{/if}
    {/snippet}
    <Facts
      facts={[
        ['Stored in', address],
        ['Machine', Destination.MachineName],
        ['Endpoint', Destination.Endpoint],
        ['Schedule', schedule],
        ['Kept', kept],
      ]}
    />
  </Card>
</div>
