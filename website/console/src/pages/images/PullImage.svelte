<script lang="ts">
  import { Download } from 'lucide';
  import { lines, request, url } from '../../api/client';
  import type { NodeRow } from '../../api/cluster';
  import type { PullProgress } from '../../api/images';
  import { bytes } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  let { node }: { node: NodeRow } = $props();
  let reference = $state('');
  let progress = $state('');

  async function pull(): Promise<string> {
    const { ID, Name } = node;
    const Ref = reference.trim();
    try {
      const response = await request(url('/v1/client/images/pull', { node_id: ID }), { method: 'PUT', body: { Ref } });
      for await (const batch of lines(response)) {
        const last = JSON.parse(batch.at(-1) || '{}') as PullProgress;
        if (last.Error) {
          throw new Error(last.Error);
        }
        if (last.Image) {
          return `${Name} has ${Ref} now.`;
        }
        progress = last.Total ? `${bytes(last.Done ?? 0)} of ${bytes(last.Total)}` : progress;
      }
    } finally {
      progress = '';
    }
    throw new Error('The node ended the pull without an image.');
  }
</script>

<Action
  label="Pull an image"
  icon={Download}
  kind="primary"
  title="Pull an image to {node.Name}"
  confirm="Pull"
  onopen={() => (reference = '')}
  run={pull}
>
  <Field label="Image" hint="An app starts sooner if its image is there already.">
    <input required spellcheck="false" autocapitalize="off" placeholder="nginx:1" bind:value={reference} />
  </Field>
  {#if progress}<p class="muted" role="status">{progress}</p>{/if}
</Action>
