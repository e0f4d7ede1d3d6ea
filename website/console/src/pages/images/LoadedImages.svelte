<!-- @component The images that the cluster holds. It shows nothing while there are none. -->
<script lang="ts">
  import { Trash2 } from 'lucide';
  import { put, url } from '../../api/client';
  import { type LoadedImage, type Removal, shortDigest, shortNames } from '../../api/images';
  import { bytes } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Table from '../../ui/Table.svelte';

  const images = query<LoadedImage[]>(() => url('/v1/images'));
  const rows = $derived(images.data ?? []);

  const nameOf = (image: LoadedImage) => shortNames(image.Names) || `formerly ${shortNames(image.FormerNames)}`;
  const holdersOf = (image: LoadedImage) =>
    image.Holders?.map((node) => (node.Status === 'ready' ? node.Name : `${node.Name} (${node.Status})`)).join(', ') ?? 'no node';
  const jobsOf = (image: LoadedImage) =>
    [
      ...(image.Jobs ?? []).map((job) => job.replace(/^default\//, '')),
      ...(image.HiddenJobs ? [`${image.HiddenJobs} more`] : []),
    ].join(', ');

  async function remove(image: LoadedImage): Promise<string> {
    const removal = await put<Removal>(url('/v1/images/remove'), { Name: image.Digest });
    return removal.Deleted?.length
      ? 'The image is deleted.'
      : 'The name is removed. The image stays for earlier versions of jobs.';
  }
</script>

{#snippet name(image: LoadedImage)}<strong title={nameOf(image)}>{nameOf(image)}</strong>
  <span class="mono muted wide">{shortDigest(image.Digest)}</span>{/snippet}
{#snippet buttons(image: LoadedImage)}
  {#if image.Names?.length}
    <Action
      label="Remove {nameOf(image)} from the cluster"
      icon={Trash2}
      kind="danger"
      small
      iconOnly
      confirm="Remove"
      run={() => remove(image)}
    >
      <p>To use it again, you have to load its archive again. An image that a job uses cannot be removed.</p>
    </Action>
  {/if}
{/snippet}

<Loaded query={images} what="the loaded images">
  {#each rows.filter((image) => image.Problem) as image (image.Digest)}
    <Notice tone="bad" title={nameOf(image)}><p>{image.Problem}</p></Notice>
  {/each}
  {#if rows.length > 0}
    <Card title="Loaded into the cluster" flush>
      <Table
        label="Loaded images"
        {rows}
        key={(image) => image.Digest}
        sortBy="Image"
        columns={[
          { title: 'Image', value: nameOf, cell: name },
          { title: 'Held by', value: holdersOf },
          { title: 'Jobs', value: jobsOf, wide: true },
          { title: 'In backups', value: (image) => (image.BackedUp ? 'yes' : 'no'), width: 120, wide: true },
          {
            title: 'Size',
            value: (image) => image.Size,
            text: (image) => bytes(image.Size),
            width: 110,
            right: true,
            wide: true,
          },
          { title: 'Actions', cell: buttons, width: 60, right: true, untitled: true, hidden: !session.mayOn('Node', 'write') },
        ]}
      />
    </Card>
  {/if}
</Loaded>
