<script lang="ts">
  import type { JobRestorePlan, Point, RestorePlan, SavedVolume } from '../../api/backups';
  import { put, url } from '../../api/client';
  import { isLive } from '../../api/instances';
  import type { HostVolume } from '../../api/volumes';
  import { dryRun } from '../../lib/dryrun';
  import { bytes, count, instanceName, volumeName } from '../../lib/format';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';
  import { stamp } from '../backups/state';
  import RestoreWarnings from './RestoreWarnings.svelte';
  import PlanOfJob from './JobRestorePlan.svelte';
  import NodeChoice from './NodeChoice.svelte';
  import { pageOf } from './volume';

  interface Props {
    saved: SavedVolume;
    point: Point;
    /** host is undefined if the volume was deleted. */
    host: HostVolume | undefined;
    /** may says which kinds of restore the token allows. */
    may: { replace: boolean; copy: boolean };
  }

  let { saved, point, host, may }: Props = $props();
  const group = $props.id();
  let asking = $state(false);
  let inPlace = $state(true);
  let together = $state(true);
  let name = $state('');
  let node = $state('');

  const address = $derived(url('/v1/backup/restore', { namespace: saved.Namespace }));
  const request = $derived({ Volume: saved.ID, PointID: point.ID, ...(inPlace ? { NodeID: node } : { As: name.trim() }) });
  // An empty name would ask for a restore in place.
  const isComplete = $derived(inPlace || name.trim() !== '');
  const plan = dryRun<RestorePlan>(() => asking && isComplete && [address, request]);
  // A job that also writes to other volumes needs all of them from one instant.
  const job = $derived(inPlace ? plan.data?.Job : undefined);
  const jobAddress = $derived(url('/v1/backup/restore/job', { namespace: saved.Namespace }));
  const jobRequest = $derived(together && job !== undefined && { Job: job, PointID: point.ID, NodeID: node });
  const jobPlan = dryRun<JobRestorePlan>(() => asking && jobRequest && [jobAddress, jobRequest]);
  const shown = $derived(jobRequest ? jobPlan : plan);
  const users = $derived(host?.Allocations?.filter(isLive).map((user) => instanceName(user.Name)) ?? []);

  function begin(): void {
    inPlace = may.replace;
    name = `${saved.Name.replace(/\[(\d+)\]$/, '-$1')}-restored`;
    node = '';
    together = true;
    asking = true;
  }

  async function restore(): Promise<string> {
    if (jobRequest) {
      const { Job } = jobRequest;
      await put(jobAddress, { ...jobRequest, Expect: jobPlan.data?.Volumes.map((each) => each.Restore.Point.ID) });
      return `The restore of ${Job} has begun.`;
    }
    const { Volume } = await put<RestorePlan>(address, request);
    if (Volume.ID !== saved.ID) {
      router.go(pageOf(Volume));
    }
    return `The restore of ${volumeName(Volume.Name)} has begun.`;
  }
</script>

<Action
  label="Restore"
  small
  title="Restore {volumeName(saved.Name)}?"
  confirm={jobRequest ? 'Restore them all' : plan.data?.Replaces ? 'Replace its data' : 'Restore'}
  ready={shown.data !== undefined && !shown.stale}
  onopen={begin}
  onclose={() => (asking = false)}
  run={restore}
>
  <p>The backup of {stamp(point.At)} (<Time at={point.At} />) has {count(point.Files, 'file')} with {bytes(point.Size)}.</p>
  {#if may.replace && may.copy}
    <div class="stack tight" role="radiogroup" aria-label="Where to">
      <Field label={host ? 'In place' : 'Under its old name'} inline>
        <input type="radio" name={group} value={true} bind:group={inPlace} />
      </Field>
      <Field label="As a new volume" inline><input type="radio" name={group} value={false} bind:group={inPlace} /></Field>
    </div>
  {/if}
  {#if !inPlace}
    <Field label="Name of the new volume"><input autocomplete="off" spellcheck="false" required bind:value={name} /></Field>
  {:else if host?.State === 'unavailable' && session.may(saved.Namespace, 'host-volume-register')}
    <NodeChoice bind:value={node} except={host.NodeID} unchosen="{host.NodeName}, which does not answer" />
  {/if}
  {#if job}
    <Field label="Together with the other volumes of {job}" inline><input type="checkbox" bind:checked={together} /></Field>
  {/if}
  {#if jobRequest}
    <DryRun query={jobPlan}>
      {#snippet children(planned)}<PlanOfJob plan={planned} />{/snippet}
    </DryRun>
  {:else if isComplete}
    <DryRun query={plan}>
      {#snippet children(planned)}
        {const { Volume, Replaces, LostNodeName, Others } = $derived(planned)}
        <RestoreWarnings plan={planned} />
        {#if Others}
          <Notice tone="warn" title="This does not restore {Others.join(', ')}">
            These volumes share a writer, and a database that spans them needs all from one instant.
          </Notice>
        {/if}
        {#if LostNodeName}
          <Notice tone="warn" title="What was written on {LostNodeName} since then is given up">
            The volume and its apps go to {Volume.NodeName}. If {LostNodeName} returns, its data is set aside.
          </Notice>
        {:else if Replaces}
          <Notice tone="warn" title="This replaces the data of {volumeName(Volume.Name)} on {Volume.NodeName}">
            <p>
              {#if users.length > 0}
                Once the backup is fetched, {users.join(', ')}
                {users.length > 1 ? 'stop for the swap, and start' : 'stops for the swap, and starts'} again.
              {:else}
                Any instance that uses it stops for the swap, and starts again.
              {/if}
              The present data is not deleted, but set aside on the node for 30 days.
            </p>
          </Notice>
        {:else}
          <Notice>
            {volumeName(Volume.Name)} gets this backup on {Volume.NodeName}. Nothing stops, and no data is replaced.
          </Notice>
        {/if}
      {/snippet}
    </DryRun>
  {/if}
</Action>
