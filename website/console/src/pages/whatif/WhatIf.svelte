<script lang="ts">
  import { HardDrive, RotateCcw } from 'lucide';
  import { put } from '../../api/client';
  import type { Forecast } from '../../api/insight';
  import { readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { instanceRows, nodeRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Changes from './Changes.svelte';
  import NodeMap from './NodeMap.svelte';
  import Outcomes from './Outcomes.svelte';
  import Verdict from './Verdict.svelte';
  import { scenario } from './scenario';

  const nodes = nodeRows();
  const instances = instanceRows();
  const asked = $derived(JSON.stringify(scenario()) as string | undefined);
  const forecast = query<Forecast>(() => asked, { load: (body, signal) => put('/v1/whatif', JSON.parse(body), { signal }) });
  const helped = $derived((forecast.data?.Groups ?? []).filter((group) => group.Pending > group.Waited && group.Remedies));
</script>

<Page title="What if" lead="Take a node away or grow an app. The scheduler runs on a copy of the cluster, and nothing changes.">
  {#snippet actions()}
    {#if asked}<Button label="Start over" icon={RotateCcw} href={links.whatIf()} />{/if}
  {/snippet}

  {#if !session.mayOn('Node', 'read')}<Forbidden what="the nodes" />{:else}
    <Loaded query={nodes} what="the nodes">
      {#snippet children(rows)}
        {#if rows.length === 0}
          <Card><Empty icon={HardDrive} title="The cluster has no nodes yet" /></Card>
        {:else}
          <Changes nodes={rows} />
          <div class="verdict stack tight" role="status">
            {#if forecast.error}
              <Notice tone="bad" title="This cannot be simulated">{sentence(forecast.error.message)}</Notice>
            {:else if forecast.data}
              <Verdict forecast={forecast.data} />
            {:else if asked}
              <div aria-busy="true">
                <Notice tone="busy" title="Simulating…">The scheduler is placing everything anew.</Notice>
              </div>
            {:else}
              <Notice title="This is the cluster as it is">Press Lose on a node to see what its failure would cost.</Notice>
            {/if}
          </div>
          <NodeMap nodes={rows} instances={instances.data ?? []} forecast={forecast.error ? undefined : forecast.data} />
          {#if helped.length > 0}
            <Card title="What would help" flush>
              <ul class="list">
                {#each helped as group, i (i)}
                  <li><strong>{group.JobID}:</strong> {readable(group.Remedies?.[0]?.Text ?? '')}</li>
                {/each}
              </ul>
            </Card>
          {/if}
          {#if forecast.data?.Groups?.length}
            <Card title="Apps that change" flush><Outcomes forecast={forecast.data} /></Card>
          {/if}
        {/if}
      {/snippet}
    </Loaded>{/if}
</Page>
