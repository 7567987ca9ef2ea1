// The steps of the Java client fabric8; see run.py.
import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.client.Config;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.dsl.PodResource;
import java.io.ByteArrayOutputStream;
import java.io.File;
import java.net.Socket;
import java.util.Arrays;
import java.util.Objects;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;

public class Client {
  static final byte[] PAYLOAD = new byte[4 << 20];
  static boolean hasFailed = false;

  public static void main(String[] arguments) {
    for (File file : new File(arguments[0]).listFiles()) {
      step("loads the credential of " + file.getName(), () -> readsNamespace(file));
    }

    new Random(1).nextBytes(PAYLOAD);
    KubernetesClient client = new KubernetesClientBuilder().build();
    PodResource pod = client.pods().inNamespace("default").withName("large");
    step("applies and watches an object of a million bytes", () -> watchesLargeObject(client));
    step("reads a log of 5 MB", () -> pod.getLog().length() == 5_000_000);
    step("sends 4 MiB through an exec", () -> execEchoes(pod));
    step("sends 4 MiB through a forwarded port", () -> portEchoes(pod));
    System.exit(hasFailed ? 1 : 0);
  }

  /** Reports a step, which fails if it returns false or throws. */
  static void step(String name, Callable<Boolean> check) {
    try {
      if (!check.call()) throw new IllegalStateException("the result is wrong");
      System.out.println("ok Java " + name);
    } catch (Exception problem) {
      hasFailed = true;
      System.out.println("not ok Java " + name + "\n#   " + problem + ": " + problem.getCause());
    }
  }

  static boolean readsNamespace(File kubeconfig) {
    Config config = Config.fromKubeconfig(kubeconfig);
    try (var client = new KubernetesClientBuilder().withConfig(config).build()) {
      return client.namespaces().withName("default").get() != null;
    }
  }

  static boolean watchesLargeObject(KubernetesClient client) throws Exception {
    var builder = new ConfigMapBuilder().withNewMetadata().withName("java").endMetadata();
    var maps = client.configMaps().inNamespace("default");
    // This returns after the first list, so the object arrives through the watch.
    try (var informer = maps.withName("java").inform()) {
      ConfigMap large = builder.addToData("a", "x".repeat(1_000_000)).build();
      maps.resource(large).serverSideApply();
      while (informer.getStore().list().isEmpty()) Thread.sleep(100);
      return Objects.equals(informer.getStore().list().get(0).getData(), large.getData());
    }
  }

  static boolean execEchoes(PodResource pod) throws Exception {
    var output = new ByteArrayOutputStream();
    String[] command = {"head", "-c", String.valueOf(PAYLOAD.length)};
    try (var exec = pod.redirectingInput().writingOutput(output).exec(command)) {
      exec.getInput().write(PAYLOAD);
      exec.getInput().flush();
      int code = exec.exitCode().get(120, TimeUnit.SECONDS);
      return code == 0 && Arrays.equals(output.toByteArray(), PAYLOAD);
    }
  }

  static boolean portEchoes(PodResource pod) throws Exception {
    try (var forward = pod.portForward(7);
        var socket = new Socket("localhost", forward.getLocalPort())) {
      socket.setSoTimeout(120_000);
      socket.getOutputStream().write(PAYLOAD);
      return Arrays.equals(socket.getInputStream().readNBytes(PAYLOAD.length), PAYLOAD);
    }
  }
}
