<!-- @component What is wrong with an app, with the way on, and its newest release. -->
<script lang="ts">
  import type { AppStatus } from '../../api/apps';
  import { readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { toneOf } from '../../lib/tone';
  import Button from '../../ui/Button.svelte';
  import Notice from '../../ui/Notice.svelte';
  import ReleaseNews from './ReleaseNews.svelte';
  import RollBack from './RollBack.svelte';
  import { isActive, mayChange, mayReadLogs, needsAttention } from './app';

  let { status, tab }: { status: AppStatus; tab: string } = $props();
  const { Namespace, Name, Standing, Newest, Live } = $derived(status);
  const unplaced = $derived(status.Processes?.find(({ Job }) => Job.Unplaced > 0));
  const canary = $derived(status.Processes?.find(({ Job }) => Job.Deployment?.AwaitsPromotion));
  const isOfRelease = $derived(Standing.Cause.startsWith(`v${Newest?.Number} `));
  const isTroubled = $derived(needsAttention(status) && Boolean(status.Kind));
  const hasEarlier = $derived(Live !== null && (Live.Number > 1 || (Newest !== null && isActive(Newest))));
</script>

{#if Standing.Cause && !isOfRelease}
  <Notice tone={needsAttention(status) || Standing.Word === 'pending' ? toneOf(Standing.Word) : 'warn'}>
    {status.Jobs?.some((id) => Standing.Cause.startsWith(id)) ? readable(Standing.Cause) : sentence(readable(Standing.Cause))}
    {#snippet actions()}
      {#if isTroubled && hasEarlier && tab !== 'releases' && mayChange(status.Settings)}<RollBack app={status.Settings} />{/if}
      {#if unplaced}
        <Button label="Find out why" small href={links.job(Namespace, unplaced.Job.ID, 'why')} />
      {:else if canary}
        <Button label="Review" small href={links.job(Namespace, canary.Job.ID)} />
      {:else if isTroubled && tab !== 'logs' && mayReadLogs(status)}
        <Button label="Read the logs" small href={links.app(Namespace, Name, 'logs')} />
      {/if}
    {/snippet}
  </Notice>
{/if}
<ReleaseNews release={Newest ?? undefined} namespace={Namespace} />
