<!-- @component Why a job's instances are where they are, why others cannot be placed, and what would help. -->
<script lang="ts">
  import { path, url } from '../../api/client';
  import type { Choice, Explanation, GroupExplanation } from '../../api/insight';
  import type { Job } from '../../api/jobs';
  import { count, instanceName, readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import NodePicture from './NodePicture.svelte';
  import RemedyButton from './RemedyButton.svelte';

  let { job }: { job: Job } = $props();
  const explanation = query<Explanation>(() => url(path`/v1/explain/job/${job.ID}`, { namespace: job.Namespace }), {
    topics: ['Job', 'Evaluation', 'Node'],
    about: () => job.ID,
  });

  function heading(group: GroupExplanation): string {
    if (group.Missing > 0) {
      return `${count(group.Missing, 'instance')} of ${group.Name} cannot be placed`;
    }
    return group.Waits ? `${group.Name} waits` : `No instance of ${group.Name} lacks a node`;
  }

  function verdict(choice: Choice): string {
    const best = choice.Now?.[0];
    if (choice.Unfit) {
      return `It would not be placed there again: ${choice.Unfit}`;
    }
    if (choice.Now?.length === 1) {
      return 'No other node could take it';
    }
    const own = choice.Now?.find((score) => score.Chosen);
    return best && own && best.Final > own.Final ? `Today ${best.NodeName} would score higher` : 'No other node scores higher';
  }
</script>

{#snippet instance(choice: Choice)}
  <a href={links.instance(choice.AllocID)}>{instanceName(choice.Name)}</a>
{/snippet}

<Loaded query={explanation} what="the explanation">
  {#snippet children({ Groups, Notes, Services })}
    {#each Groups ?? [] as group (group.Name)}
      <Card title={heading(group)}>
        {#snippet actions()}
          <Status
            word={job.Type.startsWith('sys') ? `${group.Live} placed` : `${group.Live} of ${group.Count} placed`}
            tone={group.Missing > 0 ? 'warn' : 'good'}
          />
        {/snippet}
        {#each group.Waits ?? [] as text, i (i)}<Notice tone="warn">{readable(sentence(text))}</Notice>{/each}
        {#if group.Missing === 0}<p class="muted">If it needed one more instance, this is how the nodes would stand:</p>{/if}
        <NodePicture {group} />
      </Card>
      {#if group.Remedies?.length}
        <Card title="What would help" flush>
          <ul class="list">
            {#each group.Remedies as remedy (JSON.stringify(remedy))}
              <li class="row">
                <span class="text">
                  {readable(sentence(remedy.Text))}
                  {#if !remedy.Tried}<Status word="not tested" tone="neutral" plain />{/if}
                </span>
                <RemedyButton {job} {remedy} />
              </li>
            {/each}
          </ul>
        </Card>
      {/if}
      {#if group.Chosen?.length}
        <Card title="Where {group.Name} runs" flush>
          {#snippet actions()}
            {#if (group.Chosen?.length ?? 0) < group.Live}<span class="small muted">A sample of the {group.Live}</span>{/if}
          {/snippet}
          <Table
            label="Placed instances of {group.Name}"
            rows={group.Chosen}
            key={(choice) => choice.AllocID}
            sortBy="Instance"
            columns={[
              { title: 'Instance', value: (choice) => choice.Name, cell: instance },
              { title: 'Node', value: (choice) => choice.NodeName, width: 130 },
              { title: 'Compared with the other nodes', text: verdict, muted: true, wide: true },
            ]}
          />
        </Card>
      {/if}
    {/each}
    {#each Services ?? [] as service, i (i)}
      {#each service.Problems ?? [] as problem, j (j)}
        <Notice tone="warn" title="Service {service.Name}">
          <p>{sentence(problem.Reason)}</p>
          <p>{sentence(problem.Remedy)}</p>
        </Notice>
      {/each}
    {/each}
    {#each Notes ?? [] as note, i (i)}<p class="muted small">{sentence(note)}.</p>{/each}
  {/snippet}
</Loaded>

<style>
  .text {
    flex: 1 1 240px;
  }
</style>
