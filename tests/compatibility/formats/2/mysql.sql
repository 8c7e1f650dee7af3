-- The table as clients of format 2 create it, with a lock that one of them holds until the year 2096.
CREATE TABLE quorlock (name VARBINARY(2100) PRIMARY KEY, token VARBINARY(100) NOT NULL, fence BIGINT NOT NULL,
  ends BIGINT NOT NULL, bell BIGINT NOT NULL, value MEDIUMBLOB NOT NULL, KEY (ends)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
INSERT INTO quorlock VALUES ('lock:{job}', REPEAT('0', 73), 1790000000000000, 4000000000000000, 0, 'old');
