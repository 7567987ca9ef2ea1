// Starts a cluster and `rutter console`, and creates the namespace `shop`, which tests only read.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { configMap, deployment } from "./manifests";
import { apply, createNamespace, kubectl, newestRevision, rutter } from "./programs";
import { startCluster, startConsole } from "./programs";

const API_PORT = "24443";

export default async function setup() {
  const work = mkdtempSync(join(tmpdir(), "rutter-console-"));
  const dir = join(work, "cluster");
  // The user's own cluster stays the one that `rutter` finds.
  Object.assign(process.env, { XDG_STATE_HOME: work, KUBECACHEDIR: work });
  const cluster = await startCluster(dir, "--api-port", API_PORT);
  const running = [cluster];
  const stop = async () => {
    for (const program of running.reverse()) await program.stop();
    rutter("purge", "--dir", dir);
    rmSync(work, { recursive: true });
  };

  try {
    process.env.KUBECONFIG = join(dir, "kubeconfig");
    const lender = await startConsole();
    running.push(lender);
    Object.assign(process.env, { WORK: work, CONSOLE_URL: lender.url, UP_PID: cluster.pid });
    createShop();
  } catch (error) {
    await stop();
    throw error;
  }
  return stop;
}

function createShop() {
  createNamespace("shop");
  const stuck = deployment("stuck", { nodeSelector: { disk: "none" } });
  apply(
    "shop",
    configMap("settings", { PORT: "8080" }),
    configMap("old"),
    deployment("web"),
    stuck,
  );
  kubectl("-n shop expose deployment web --port=80 --target-port=8080");
  kubectl("-n shop rollout status deployment/web --timeout=200s");
  process.env.SHOP_REVISION = newestRevision();
  kubectl("-n shop --as bob patch configmap settings -p", '{"data": {"MODE": "fast"}}');
  kubectl("-n shop --as bob delete configmap old");
}
