package io.github.conchlock.conch;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.Test;

/** The cluster URL, without a cluster. */
class ClusterUrlTest {
  /** Returns the fields of the lines of clients/urls.txt that have the given kind. */
  private static List<String[]> vectors(String kind) throws IOException {
    List<String[]> found = Files.readAllLines(Path.of("../../urls.txt")).stream()
        .filter(line -> line.startsWith(kind + "|")).map(line -> line.split("\\|", -1)).toList();
    assertFalse(found.isEmpty(), "no vectors of the kind " + kind);
    return found;
  }

  private static String describe(ClientConfig.Builder builder) {
    ClientConfig config = builder.build();
    return config.endpoints + " " + config.cell + " " + config.hasClusterKey + " " + config.readCredential();
  }

  @Test
  void serverNameIsTheHostUnlessTlsOrJavaRejectsIt() {
    assertEquals("locks.example", ClusterUrl.serverName("locks.example").getAsciiName());
    assertEquals("locks.example", ClusterUrl.serverName("locks.example.").getAsciiName());
    for (String host : new String[] {"10.0.0.1", "::1", "app_conch_1"}) {
      assertEquals("conch.invalid", ClusterUrl.serverName(host).getAsciiName(), host);
    }
  }

  @Test
  void parserMatchesTheSharedVectors() throws IOException {
    for (String[] valid : vectors("valid")) {
      assertEquals(new ClusterUrl(valid[2], valid[3], Endpoint.parseList(valid[4]), valid[5]), ClusterUrl.parse(valid[1], ""), valid[1]);
    }
    for (String[] invalid : vectors("invalid")) {
      String message = assertThrows(ConchException.class, () -> ClusterUrl.parse(invalid[1], ""), invalid[1]).getMessage();
      assertTrue(message.startsWith("invalid cluster URL: " + invalid[2] + "; copy the whole URL that conch access prints"), message);
    }
    String[] anchor = vectors("anchor").get(0);
    assertEquals(anchor[2], HexFormat.of().formatHex(ClusterUrl.anchor(anchor[1])));
  }

  @Test
  void builderOverridesUrlWhichOverridesVariables() throws Exception {
    String[] valid = vectors("valid").get(0);
    String url = "conch://" + valid[2] + ":" + valid[3] + "@a/team";
    String all = "[a:7654] team true " + valid[3];
    var environment = Map.of("CONCH_URL", url + "\n", "CONCH_CELL", "x", "CONCH_CACERT", "missing", "CONCH_CREDENTIAL_FILE", "missing");
    assertEquals(all, describe(ClientConfig.fromEnvironment(environment)));
    assertEquals(all, describe(ClientConfig.fromEnvironment(Map.of("CONCH_ENDPOINTS", url))));
    assertEquals(all, describe(ClientConfig.fromEnvironment(Map.of("CONCH_URL", "ignored")).endpoints(url)));
    assertEquals("[b:1] team true " + valid[3], describe(ClientConfig.fromEnvironment(environment).endpoints("b:1")));
    assertEquals("[a:7654] y false own",
        describe(ClientConfig.fromEnvironment(environment).cell("y").credential(() -> "own").tls(SSLContext.getDefault())));
    assertEquals("[a:7654] x false ", describe(ClientConfig.fromEnvironment(Map.of("CONCH_URL", "conch://a", "CONCH_CELL", "x"))));
    var conflict = ClientConfig.fromEnvironment(Map.of("CONCH_URL", url, "CONCH_ENDPOINTS", "b:7654"));
    String message = assertThrows(ConchException.class, conflict::build).getMessage();
    assertTrue(message.contains("no address in common"), message);
  }
}
