<!-- @component The newest release, while it is under way or watched, or if it has failed. -->
<script lang="ts">
  import type { Release } from '../../api/apps';
  import { readable, sentence } from '../../lib/format';
  import Notice from '../../ui/Notice.svelte';
  import Time from '../../ui/Time.svelte';
  import FoldedLog from '../instances/FoldedLog.svelte';
  import { isActive } from './app';

  let { release, namespace }: { release: Release | undefined; namespace: string } = $props();

  const warning = 'WARNING: ';

  function outcome({ Number, Serving, Withdrawn }: Release): string {
    const [verb, serves] = Withdrawn ? ['was taken back', 'serves again'] : ['failed', 'still serves'];
    return `Release v${Number} ${verb}${Serving ? `, and v${Serving} ${serves}` : ''}`;
  }
</script>

{#if release && isActive(release)}
  <Notice tone="busy" title="Release v{release.Number}: {release.Status}">
    {sentence(readable(release.Steps?.at(-1) ?? release.Reason))}
  </Notice>
{:else if release?.Status === 'live' && release.WatchedUntil}
  <Notice>
    v{release.Number} is watched, and is taken back if it keeps crashing or its server errors jump. The watch ends
    <Time at={release.WatchedUntil} />.
  </Notice>
{:else if release?.Status === 'failed'}
  <Notice tone={release.Serving ? 'warn' : 'bad'} title={outcome(release)} alert>
    <p>{readable(release.Failure)}</p>
    {#if release.Dropped}<p>Dropped with it: {readable(release.Dropped.join(', '))}.</p>{/if}
  </Notice>
  <FoldedLog label="Output of v{release.Number}" id={release.FailedAlloc} {namespace} task={release.FailedTask} />
{/if}
{#if release?.Status === 'live'}
  {#each release.Steps?.filter((step) => step.startsWith(warning)) ?? [] as step (step)}
    <Notice tone="warn">{sentence(readable(step.slice(warning.length)))}</Notice>
  {/each}
  {#if release.Unbuilt}
    <Notice tone="warn">
      v{release.Number} was built before {release.Unbuilt.join(', ')} changed. The next deploy builds it again.
    </Notice>
  {/if}
{/if}
