<!-- @component The live output of one instance, or of several merged by time. -->
<script lang="ts">
  import { ScrollText } from 'lucide';
  import type { Snippet } from 'svelte';
  import { path, url } from '../../api/client';
  import type { InstanceRow } from '../../api/cluster';
  import { isLive, tasksOf, type Allocation } from '../../api/instances';
  import { instanceName, shortID } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import Card from '../../ui/Card.svelte';
  import Download from '../../ui/Download.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Filter from '../../ui/Filter.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import SearchBox from '../../ui/SearchBox.svelte';
  import Switch from '../../ui/Switch.svelte';
  import LogLines from './LogLines.svelte';
  import { Log, wholeLog, type Source } from './output.svelte';

  /** choice is a filter of the page's own, which chooses the instances. */
  let { instances, choice }: { instances: InstanceRow[]; choice?: Snippet } = $props();
  // Each is a connection, and an agent limits those of one address.
  const mostStreams = 10;
  let hidden = $state(document.hidden);
  /** known has the names of the tasks by kindOf an instance. They never change, so they are read once. */
  let known = $state.raw(new Map<string, string[]>());

  const kindOf = (row: InstanceRow) => `${row.JobID} ${row.JobVersion} ${row.TaskGroup}`;
  const labelOf = (row: InstanceRow) => `${instanceName(row.Name)} ${shortID(row.ID)}`;
  const ordered = $derived(
    instances.toSorted(
      (a, b) => Number(isLive(b)) - Number(isLive(a)) || b.CreateTime - a.CreateTime || a.ID.localeCompare(b.ID),
    ),
  );
  const chosen = $derived(instances.find((row) => row.ID === router.param('instance')));
  const candidates = $derived(chosen ? [chosen] : ordered.some(isLive) ? ordered.filter(isLive) : ordered);
  const followed = $derived(candidates.slice(0, mostStreams));

  const unknown = $derived(followed.find((row) => !known.has(kindOf(row))));
  const allocation = query<Allocation & InstanceRow>(
    () => unknown && url(path`/v1/allocation/${unknown.ID}`, { namespace: unknown.Namespace }),
  );
  $effect(() => {
    if (unknown && allocation.data?.ID === unknown.ID) {
      known = new Map(known).set(
        kindOf(unknown),
        tasksOf(allocation.data).map((task) => task.Name),
      );
    }
  });

  const tasks = $derived([...new Set(followed.flatMap((row) => known.get(kindOf(row)) ?? []))]);
  const mainTasks = $derived(new Set(followed.flatMap((row) => known.get(kindOf(row))?.[0] ?? [])));
  const task = $derived(tasks.find((name) => name === router.param('task')) ?? '');
  const sources = $derived(
    followed.flatMap((row): Source[] => {
      const name = known.get(kindOf(row))?.find((each) => !task || each === task);
      return name ? [{ id: row.ID, namespace: row.Namespace, task: name, label: labelOf(row), hasEnded: !isLive(row) }] : [];
    }),
  );

  const type = $derived(['stdout', 'stderr'].find((name) => name === router.param('stream')) ?? '');
  const selection = $derived(`${chosen?.ID} ${router.param('task')}`);
  const log = $derived.by(() => {
    void selection;
    return new Log(type);
  });
  const lost = $derived(log.states.find(({ state }) => state === 'lost'));
  const fileName = $derived(`${followed[0]?.JobID}${sources.length === 1 ? `-${shortID(sources[0]?.id ?? '')}` : ''}.log`);

  $effect(() => log.follow(hidden ? [] : sources));
  $effect(() => {
    const current = log;
    return () => current.follow([]);
  });
</script>

<svelte:document onvisibilitychange={() => (hidden = document.hidden)} />

{#if instances.length === 0}
  {#if choice}<div class="row">{@render choice()}</div>{/if}
  <Card><Empty icon={ScrollText} title="No logs yet"><p>Output appears here once an instance has started.</p></Empty></Card>
{:else}
  <div class="row">
    <SearchBox label="Search the log" />
    {@render choice?.()}
    {#if instances.length > 1}
      <select aria-label="Instance" bind:value={() => chosen?.ID ?? '', (instance) => router.setParams({ instance })}>
        <option value="">All instances</option>
        {#each ordered as row (row.ID)}
          <option value={row.ID}>{labelOf(row)} on {row.NodeName}{isLive(row) ? '' : ` (${row.Standing.Word})`}</option>
        {/each}
      </select>
    {/if}
    {#if tasks.length > mainTasks.size}
      <select
        aria-label="Task"
        bind:value={() => task || (mainTasks.size > 1 ? '' : tasks[0]), (name) => router.setParams({ task: name })}
      >
        {#if mainTasks.size > 1}<option value="">Main tasks</option>{/if}
        {#each tasks as name (name)}<option value={name}>{name}</option>{/each}
      </select>
    {/if}
    <Filter param="stream" label="Stream" all="Both streams" options={['stdout', 'stderr']} />
    <Switch param="wrap" label="Wrap" />
    <Switch param="times" label="Timestamps" />
    <span class="grow"></span>
    <Download label="Download" name={fileName} disabled={sources.length === 0} read={() => wholeLog(sources, type)} />
  </div>
  {#if candidates.length > followed.length}
    <Notice>
      This shows the {followed.length} newest of {candidates.length} instances. Choose an instance to see another, or use
      <code>steppe logs -f</code> for all.
    </Notice>
  {/if}
  {#if lost}
    <Notice tone="warn" title="Cannot read the output of {lost.label}" alert>
      {lost.problem} This page tries again by itself.
    </Notice>
  {/if}
  {#each log.states.filter(({ state }) => state === 'removed') as { label }, i (i)}
    <Notice>The node has removed the files of {label}, and its logs with them.</Notice>
  {/each}
  {#if allocation.error}<Loaded query={allocation} what="the tasks"><span></span></Loaded>{/if}
  {#key log}<LogLines {log} labelled={instances.length > 1 && !chosen} />{/key}
{/if}
