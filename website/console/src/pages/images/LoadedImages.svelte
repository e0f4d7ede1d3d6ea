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
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Table from '../../ui/Table.svelte';

  const images = query<LoadedImage[]>(() => url('/v1/images', { namespace: '*' }));
  const rows = $derived(images.data ?? []);

  const keyOf = (image: LoadedImage) => `${image.Namespace ?? ''} ${image.Digest}`;
  const nameOf = (image: LoadedImage) =>
    shortNames(image.Names) ||
    (image.FormerNames?.length
      ? `formerly ${shortNames(image.FormerNames)}`
      : `${image.Repositories?.join(', ') ?? ''}, untagged`);
  const mayRemove = ({ Namespace }: LoadedImage) =>
    Namespace ? session.may(Namespace, 'submit-job') : session.mayOn('Node', 'write');
  const holdersOf = (image: LoadedImage) =>
    image.Holders?.map((node) => (node.Status === 'ready' ? node.Name : `${node.Name} (${node.Status})`)).join(', ') ?? 'no node';
  const jobsOf = (image: LoadedImage) =>
    [
      ...(image.Jobs ?? []).map((job) => job.replace(/^default\//, '')),
      ...(image.HiddenJobs ? [`${image.HiddenJobs} more`] : []),
    ].join(', ');

  async function remove(image: LoadedImage): Promise<string> {
    const removal = await put<Removal>(url('/v1/images/remove', { namespace: image.Namespace }), { Name: image.Digest });
    return removal.Deleted?.length
      ? 'The image is deleted.'
      : 'The name is removed. The image stays for earlier versions of jobs.';
  }
</script>

{#snippet name(image: LoadedImage)}<strong title={nameOf(image)}>{nameOf(image)}</strong>
  <span class="mono muted wide">{shortDigest(image.Digest)}</span>
  {#if image.Namespace}<InNamespace namespace={image.Namespace} />{/if}{/snippet}
{#snippet buttons(image: LoadedImage)}
  {#if mayRemove(image) && (image.Names?.length || image.Repositories)}
    <Action
      label="Remove {nameOf(image)} from the cluster"
      icon={Trash2}
      kind="danger"
      small
      iconOnly
      confirm="Remove"
      run={() => remove(image)}
    >
      <p>To use it again, you have to load, push or build it again. An image that a job uses cannot be removed.</p>
    </Action>
  {/if}
{/snippet}

<Loaded query={images} what="the loaded images">
  {#each rows.filter((image) => image.Problem) as image (keyOf(image))}
    <Notice tone="bad" title={nameOf(image)}><p>{image.Problem}</p></Notice>
  {/each}
  {#if rows.length > 0}
    <Card title="Loaded into the cluster" flush>
      <Table
        label="Loaded images"
        {rows}
        key={keyOf}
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
          { title: 'Actions', cell: buttons, width: 60, right: true, untitled: true, hidden: !rows.some(mayRemove) },
        ]}
      />
    </Card>
  {/if}
</Loaded>
