<script lang="ts">
  import { Container, HardDrive, Trash2 } from 'lucide';
  import { put, url } from '../../api/client';
  import { type Image, type Pruned, shortDigest, shortNames } from '../../api/images';
  import { narrowed } from '../../lib/filters';
  import { bytes, count } from '../../lib/format';
  import { links } from '../../lib/links';
  import { nodeRows } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import LoadedImages from './LoadedImages.svelte';
  import PullImage from './PullImage.svelte';
  import Registries from './Registries.svelte';

  const tasksOf = (image: Image) => (image.Tasks?.length ?? 0) + (image.HiddenTasks ?? 0);

  const nodes = nodeRows();
  const ready = $derived(
    (nodes.data ?? [])
      .filter((each) => each.Status === 'ready')
      .sort((a, b) => a.Name.localeCompare(b.Name, 'en', { numeric: true })),
  );
  const node = $derived(nodes.data?.find((each) => each.ID === router.param('node')) ?? ready[0]);
  const images = query<Image[] | null>(() => node && url('/v1/client/images', { node_id: node.ID }));
  const all = $derived(images.data ?? []);
  const rows = $derived(narrowed(all, [], (image) => [image.Digest, ...(image.Names ?? [])]));
  const unused = $derived(all.filter((image) => !tasksOf(image)));
  const mayWrite = $derived(session.mayOn('Node', 'write'));

  const nameOf = (image: Image) => shortNames(image.Names) || shortDigest(image.Digest);

  /** prune removes the chosen images from the node, or its whole cache if there are none. */
  async function prune(chosen: Image[]): Promise<string> {
    const pruned = await put<Pruned>(url('/v1/client/images/prune', { node_id: node?.ID }), {
      Names: chosen.map((image) => image.Digest),
    });
    return `Removed ${count(pruned.Images?.length ?? 0, 'image')}, which freed ${bytes(pruned.Freed)}.`;
  }
</script>

{#snippet name(image: Image)}<strong title={nameOf(image)}>{nameOf(image)}</strong>
  <span class="mono muted wide">{shortDigest(image.Digest)}</span>{/snippet}
{#snippet use(image: Image)}
  <Status word={tasksOf(image) ? count(tasksOf(image), 'task') : 'unused'} tone={tasksOf(image) ? 'good' : 'neutral'} />
{/snippet}
{#snippet used(image: Image)}<Time at={image.LastUsed} />{/snippet}
{#snippet buttons(image: Image)}
  {#if !tasksOf(image)}
    <Action label="Remove {nameOf(image)}" icon={Trash2} kind="danger" small iconOnly confirm="Remove" run={() => prune([image])}>
      <p>The node gets it again when a task needs it, provided that a registry has it or the cluster holds it.</p>
    </Action>
  {/if}
{/snippet}

<Page title="Images" lead="The container images that the cluster holds, and those on each node.">
  {#snippet actions()}
    {#if node && mayWrite}
      <Action
        label="Prune"
        icon={Trash2}
        kind="danger"
        title="Remove the unused images of {node.Name}?"
        disabled={unused.length === 0}
        ready={unused.length > 0}
        run={() => prune([])}
      >
        <p>No task uses {unused.map(nameOf).join(', ')}.</p>
        <p class="muted">
          The node gets them again when a task needs them. It keeps the loaded images that it holds, and those that its standbys
          need.
        </p>
      </Action>
      <PullImage {node} />
    {/if}
  {/snippet}

  {#if session.mayOn('Node', 'read')}
    {#if session.management}<Registries />{/if}
    <LoadedImages />
    <Loaded query={nodes} what="the nodes">
      {#if node}
        <FilterBar search="Search by name or digest" {all} filters={[]} summary={count(rows.length, 'image')}>
          <select aria-label="Node" bind:value={() => node.ID, (id) => router.setParams({ node: id })}>
            {#each ready.includes(node) ? ready : [node, ...ready] as each (each.ID)}<option value={each.ID}>
                On {each.Name}
              </option>{/each}
          </select>
        </FilterBar>
        <Card flush>
          <Loaded query={images} what="the images">
            <Table
              label="Images"
              {rows}
              key={(image) => image.Digest}
              sortBy="Image"
              columns={[
                { title: 'Image', value: nameOf, cell: name },
                { title: 'Used by', value: tasksOf, cell: use, width: 110 },
                {
                  title: 'Size',
                  value: (image) => image.Size,
                  text: (image) => bytes(image.Size),
                  width: 110,
                  right: true,
                  wide: true,
                },
                {
                  title: 'Last used',
                  value: (image) => image.LastUsed,
                  cell: used,
                  width: 130,
                  right: true,
                  muted: true,
                  wide: true,
                },
                {
                  title: 'Actions',
                  cell: buttons,
                  width: 60,
                  right: true,
                  untitled: true,
                  hidden: !mayWrite || unused.length === 0,
                },
              ]}
            >
              {#snippet empty()}
                {#if all.length > 0}
                  <NoMatch noun="image" />
                {:else}
                  <Empty icon={Container} title="{node.Name} has no images{mayWrite ? '' : ' of your apps'}">
                    <p>A node pulls an <a href={links.manual('images')}>image</a> when a task first needs it.</p>
                  </Empty>
                {/if}
              {/snippet}
            </Table>
          </Loaded>
        </Card>
      {:else}
        <Card flush><Empty icon={HardDrive} title="No node is ready"><p>Images are kept on the nodes.</p></Empty></Card>
      {/if}
    </Loaded>
  {:else}
    <Forbidden what="the images" />
  {/if}
</Page>
