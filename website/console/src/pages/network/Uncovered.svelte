<!-- @component The nodes and apps that have no address in the network. -->
<script lang="ts">
  import { ShieldCheck } from 'lucide';
  import type { Network } from '../../api/network';
  import { count, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';

  let { uncovered }: { uncovered: Network['Uncovered'] } = $props();
</script>

<Card title="Not covered" flush>
  {#if uncovered.Nodes.length + uncovered.Jobs.length > 0}
    <ul class="list">
      <li class="muted">Their traffic between nodes is in the clear.</li>
      {#each uncovered.Nodes as node (node.ID)}
        <li>
          <div>Node <a href={links.node(node.ID)}>{node.Name}</a></div>
          <p class="muted">{sentence(node.Reason)}</p>
        </li>
      {/each}
      {#each uncovered.Jobs as job, i (i)}
        <li>
          <div>
            {count(job.Allocations, 'instance')} of <a href={links.job(job.Namespace, job.JobID)}>{job.JobID}</a>
            <InNamespace namespace={job.Namespace} />
          </div>
          <p class="muted">{sentence(job.Reason)}</p>
        </li>
      {/each}
    </ul>
  {:else}
    <Empty icon={ShieldCheck} title="Everything that you may see is covered">
      <p>All ready nodes have joined, and no instance uses the machine's network or a plugin's.</p>
    </Empty>
  {/if}
</Card>
